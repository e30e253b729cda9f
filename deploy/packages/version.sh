#!/bin/sh
# Prints the version in the VERSION file, in a form that dpkg and rpm sort correctly:
#
#   0.6.0-dev   0.6.0~dev.20260131120000.gabcdef1  (the commit's time in UTC, and its hash)
#   0.6.0-rc.1  0.6.0~rc.1
#   0.6.0       0.6.0
#
# ".dirty" is appended if the checkout has uncommitted changes.
set -eu
cd "$(dirname "$0")/../.."
version=$(sed 's/-/~/' VERSION)
if commit=$(TZ=UTC0 git log -1 --date=format-local:%Y%m%d%H%M%S --format='%cd.g%h' 2>/dev/null); then
	case $version in *~dev) version=$version.$commit ;; esac
	[ -z "$(git --no-optional-locks status --porcelain --untracked-files=no)" ] || version=$version.dirty
fi
printf '%s\n' "$version"

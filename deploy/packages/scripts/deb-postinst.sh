#!/bin/sh
# Follow the Debian convention: enable and start the service on install, and restart it on upgrade.
# If the new version rejects the configuration, the old one keeps running.
set -e
[ "$1" = configure ] || exit 0
/usr/share/herringbone/configure
unit=herringbone.service
deb-systemd-helper unmask $unit >/dev/null || true
if deb-systemd-helper --quiet was-enabled $unit; then
	deb-systemd-helper enable $unit >/dev/null || true
else
	deb-systemd-helper update-state $unit >/dev/null || true # An administrator has disabled it.
fi
[ -d /run/systemd/system ] || exit 0
systemctl --system daemon-reload >/dev/null || true

if [ -z "$2" ]; then
	deb-systemd-invoke start $unit || true
elif /usr/share/herringbone/check-upgrade; then
	deb-systemd-invoke restart $unit || true
fi

#!/bin/sh
# Follow the Debian convention: enable and start the service on install, and restart it on upgrade.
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
if [ -d /run/systemd/system ]; then
	systemctl --system daemon-reload >/dev/null || true
	if [ -n "$2" ]; then deb-systemd-invoke restart $unit || true; else deb-systemd-invoke start $unit || true; fi
fi

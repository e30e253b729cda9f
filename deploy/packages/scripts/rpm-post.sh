#!/bin/sh
/usr/share/herringbone/configure
# The systemd presets or the administrator decide whether the service starts at boot.
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload >/dev/null 2>&1 || true
	[ "$1" -gt 1 ] || systemctl --no-reload preset herringbone.service >/dev/null 2>&1 || true
fi

#!/bin/sh
/usr/share/herringbone/configure
if [ -d /run/systemd/system ]; then
	# The package that is being replaced restarts the service after this script, without a check.
	# If the new version would not start, make systemd refuse that restart. rpm-posttrans.sh undoes this.
	if [ "$1" -gt 1 ] && ! /usr/share/herringbone/check-upgrade; then
		mkdir -p /run/systemd/system/herringbone.service.d
		printf '[Unit]\nRefuseManualStop=yes\n' > /run/systemd/system/herringbone.service.d/keep-running.conf
	fi
	systemctl daemon-reload >/dev/null 2>&1 || true
	# The systemd presets or the administrator decide whether the service starts at boot.
	[ "$1" -gt 1 ] || systemctl --no-reload preset herringbone.service >/dev/null 2>&1 || true
fi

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

# systemd runs the check with the user, the variables and the flags of the service.
check_config() {
	systemd-run --quiet --wait --pipe --collect --uid=herringbone --gid=herringbone \
		--property=EnvironmentFile=-/etc/default/herringbone --property=LimitNOFILE=65536 \
		/usr/bin/herringbone check-config --config.file=/etc/herringbone/herringbone.yml --data.dir=/var/lib/herringbone </dev/null
}

if [ -z "$2" ]; then
	deb-systemd-invoke start $unit || true
elif check_config; then
	deb-systemd-invoke restart $unit || true
else
	echo "herringbone was not restarted, because the configuration check above failed. Fix the cause, and run: systemctl restart herringbone" >&2
fi

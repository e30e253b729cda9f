#!/bin/sh
set -e
unit=herringbone.service
case "$1" in
remove)
	[ ! -x /usr/bin/deb-systemd-helper ] || deb-systemd-helper mask $unit >/dev/null || true
	;;
purge)
	rm -f /etc/default/herringbone
	[ ! -L /etc/herringbone/herringbone.yml ] || rm /etc/herringbone/herringbone.yml
	[ ! -x /usr/bin/deb-systemd-helper ] || { deb-systemd-helper purge $unit && deb-systemd-helper unmask $unit; } >/dev/null || true
	if [ -d /var/lib/herringbone ]; then
		echo "The data in /var/lib/herringbone and the herringbone user were not removed. Delete them manually if you no longer need them."
	fi
	;;
esac
if [ -d /run/systemd/system ]; then systemctl --system daemon-reload >/dev/null || true; fi

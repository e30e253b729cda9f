#!/bin/sh
# Stop the service only on removal ($1 is 0), not on upgrade.
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
	systemctl --no-reload disable --now herringbone.service >/dev/null 2>&1 || true
fi
if [ "$1" -eq 0 ]; then
	[ ! -f /etc/herringbone/adapter.yml ] || mv /etc/herringbone/adapter.yml /etc/herringbone/adapter.yml.rpmsave
fi

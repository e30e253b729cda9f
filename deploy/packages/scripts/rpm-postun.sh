#!/bin/sh
# The new package blocks this restart if it rejects the configuration. See rpm-post.sh.
if [ "$1" -ge 1 ] && [ -d /run/systemd/system ]; then
	systemctl daemon-reload >/dev/null 2>&1 || true
	systemctl try-restart herringbone.service >/dev/null 2>&1 || true
fi

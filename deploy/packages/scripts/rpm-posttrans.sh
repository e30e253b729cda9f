#!/bin/sh
# Allow restarts again, if rpm-post.sh has blocked them.
block=/run/systemd/system/herringbone.service.d/keep-running.conf
if [ -e $block ]; then
	rm -f $block
	systemctl daemon-reload >/dev/null 2>&1 || true
fi

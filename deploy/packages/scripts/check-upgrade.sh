#!/bin/sh
# Run by both packages during an upgrade. Fails, and says why, if the new version would not start.
# systemd runs the check with the user, the variables and the flags of the service.
systemd-run --quiet --wait --pipe --collect --uid=herringbone --gid=herringbone \
	--property=EnvironmentFile=-/etc/default/herringbone --property=LimitNOFILE=65536 \
	/usr/bin/herringbone check-config --config.file=/etc/herringbone/herringbone.yml --data.dir=/var/lib/herringbone </dev/null && exit 0
echo "herringbone was not restarted, because the configuration check above failed. Fix the cause, and run: systemctl restart herringbone" >&2
exit 1

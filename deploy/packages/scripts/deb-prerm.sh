#!/bin/sh
# During an upgrade, the service keeps running until the new binary is installed.
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
	deb-systemd-invoke stop herringbone.service
fi

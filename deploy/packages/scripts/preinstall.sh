#!/bin/sh
# Create the user and group before the files that they own are unpacked.
set -e
getent group herringbone >/dev/null || groupadd --system herringbone
getent passwd herringbone >/dev/null ||
	useradd --system --gid herringbone --home-dir /var/lib/herringbone --no-create-home --shell /usr/sbin/nologin herringbone

# An existing adapter.yml stays the configuration file. After unpacking, this link replaces the new herringbone.yml.
if [ -f /etc/herringbone/adapter.yml ] && [ ! -e /etc/herringbone/herringbone.yml ]; then
	ln -sf adapter.yml /etc/herringbone/herringbone.yml.link
fi

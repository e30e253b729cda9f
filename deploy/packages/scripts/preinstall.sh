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

# Up to 0.3.0, this package contained the benchmark tool. Keep that copy until herringbone-bench replaces it.
if [ -f /usr/bin/herringbone-bench ] && [ ! -L /usr/bin/herringbone-bench ]; then
	mkdir -p /usr/lib/herringbone
	ln -f /usr/bin/herringbone-bench /usr/lib/herringbone/ || true
fi

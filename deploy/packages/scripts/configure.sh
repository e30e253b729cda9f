#!/bin/sh
# Run by both packages after their files are in place, and before the service starts.
set -e
if [ -L /etc/herringbone/herringbone.yml.link ]; then
	mv -f /etc/herringbone/herringbone.yml.link /etc/herringbone/herringbone.yml
fi
# dpkg leaves the new default behind if the configuration file is a link.
[ ! -L /etc/herringbone/herringbone.yml ] || rm -f /etc/herringbone/herringbone.yml.dpkg-new
# This is not a packaged file, because dpkg would stop to ask about one that an administrator created earlier.
[ -e /etc/default/herringbone ] || install -D -m 640 -g herringbone /usr/share/herringbone/default /etc/default/herringbone

# Contents of the .deb and .rpm packages. ${TREE} is the output of make install PREFIX=/usr.
name: herringbone
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: database
maintainer: ${MAINTAINER}
description: |
  Long-term storage for Prometheus metrics
  Herringbone ingests samples over Prometheus remote write, stores them as
  Parquet files, and serves PromQL and SQL queries.
license: Apache-2.0
recommends: [ca-certificates]
suggests: [herringbone-bench]
contents:
  - { src: "${TREE}/usr/bin/herringbone", dst: /usr/bin/herringbone, expand: true }
  - { src: "${TREE}/usr/lib/systemd/system/herringbone.service", dst: /usr/lib/systemd/system/herringbone.service, expand: true }
  - { src: "${TREE}/usr/share/man/man1/herringbone.1", dst: /usr/share/man/man1/herringbone.1, expand: true }
  - { src: "${TREE}/usr/share/doc/herringbone", dst: /usr/share/doc/herringbone, type: tree, expand: true }
  - { src: ../../docs, dst: /usr/share/doc/herringbone/docs, type: tree }
  - { src: copyright, dst: /usr/share/doc/herringbone/copyright, file_info: { mode: 0644 } }
  - { src: ../monitoring/rules.yml, dst: /usr/share/herringbone/rules.yml, file_info: { mode: 0644 } }
  - { src: ../monitoring/grafana, dst: /usr/share/herringbone/grafana, type: tree }
  - { src: ../systemd/herringbone.default, dst: /usr/share/herringbone/default, file_info: { mode: 0644 } }
  - { src: scripts/check-upgrade.sh, dst: /usr/share/herringbone/check-upgrade, file_info: { mode: 0755 } }
  - { src: scripts/configure.sh, dst: /usr/share/herringbone/configure, file_info: { mode: 0755 } }
  - { src: "${TREE}/usr/share/bash-completion/completions/herringbone", dst: /usr/share/bash-completion/completions/herringbone, expand: true }
  - { src: "${TREE}/usr/share/fish/vendor_completions.d/herringbone.fish", dst: /usr/share/fish/vendor_completions.d/herringbone.fish, expand: true }
  - { src: "${TREE}/usr/share/zsh/site-functions/_herringbone", dst: /usr/share/zsh/site-functions/_herringbone, expand: true, packager: rpm }
  - { src: "${TREE}/usr/share/zsh/site-functions/_herringbone", dst: /usr/share/zsh/vendor-completions/_herringbone, expand: true, packager: deb }
  # The configuration file may contain passwords. Upgrades preserve local changes.
  - { src: "${TREE}/usr/share/doc/herringbone/herringbone.yml", dst: /etc/herringbone/herringbone.yml, expand: true, type: config|noreplace, file_info: { mode: 0640, group: herringbone } }
  # Without this entry, an upgrade would remove an adapter.yml that herringbone.yml links to.
  - { dst: /etc/herringbone/adapter.yml, type: ghost, packager: rpm, file_info: { mode: 0640, group: herringbone } }
  - { dst: /etc/herringbone, type: dir, file_info: { mode: 0755 } }
  - { dst: /var/lib/herringbone, type: dir, file_info: { mode: 0700, owner: herringbone, group: herringbone } }
  - { dst: /var/backups/herringbone, type: dir, file_info: { mode: 0700, owner: herringbone, group: herringbone } }
overrides:
  deb:
    scripts: { preinstall: scripts/preinstall.sh, postinstall: scripts/deb-postinst.sh, preremove: scripts/deb-prerm.sh, postremove: scripts/deb-postrm.sh }
  rpm:
    depends: [/usr/sbin/useradd]
    scripts: { preinstall: scripts/preinstall.sh, postinstall: scripts/rpm-post.sh, preremove: scripts/rpm-preun.sh, postremove: scripts/rpm-postun.sh }
deb:
  predepends: [passwd]
  compression: zstd
rpm:
  scripts: { posttrans: scripts/rpm-posttrans.sh }
  compression: zstd

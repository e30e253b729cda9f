# The benchmark tool, which the server does not need. See nfpm.yaml.
name: herringbone-bench
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: database
maintainer: ${MAINTAINER}
description: |
  Benchmark tool for Prometheus-compatible stores
  Generates write and query load. Run it as "herringbone bench".
license: Apache-2.0
depends: [herringbone]
contents:
  - { src: "${TREE}/usr/bin/herringbone-bench", dst: /usr/bin/herringbone-bench, expand: true }
  - { src: copyright, dst: /usr/share/doc/herringbone-bench/copyright, file_info: { mode: 0644 } }
deb:
  compression: zstd
rpm:
  compression: zstd

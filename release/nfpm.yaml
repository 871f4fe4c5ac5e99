# The packages for Debian and Red Hat. release/build sets the variables.
name: starling
arch: ${ARCH}
version: ${VERSION}
maintainer: The Starling authors <starlingmesh@users.noreply.github.com>
description: |
  Cluster membership and calls for every language
  A sidecar for each instance of an application. The sidecars find each other, know every member, and call every node
  with one result per node.
license: Apache-2.0
section: net
priority: optional
contents:
  - src: ${PROGRAM}
    dst: /usr/bin/starling
    expand: true
    file_info: {mode: 0755}
  - {src: release/starling.service, dst: /usr/lib/systemd/system/starling.service}
  - {src: release/sysusers.conf, dst: /usr/lib/sysusers.d/starling.conf}
  - {src: config.example.yaml, dst: /usr/share/doc/starling/config.example.yaml}
  - {src: LICENSE, dst: /usr/share/doc/starling/copyright}
  - {dst: /etc/starling, type: dir}
scripts:
  postinstall: release/postinstall
  preremove: release/preremove

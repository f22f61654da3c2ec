# What the .deb and .rpm packages hold; deploy/package/build makes the tree below
# bin/package and sets the variables.
name: lockstep
version: ${VERSION}
version_schema: none
arch: ${ARCH}
section: net
maintainer: The Lockstep authors
license: Apache-2.0
description: |
  Makes single-node Kafka-protocol brokers one replicated cluster
  A sidecar proxy in front of each existing, unmodified broker. The proxies
  commit every Produce through Raft, and each applies what was committed to its
  own broker. Clients see one ordinary Kafka cluster.

contents:
  # rpm removes only directories that it is told of.
  - {dst: /etc/lockstep, type: dir}
  - {dst: /usr/share/lockstep, type: dir}
  - {dst: /usr/share/doc/lockstep, type: dir}
  - src: bin/package/${ARCH}/lockstep
    dst: /usr/bin/lockstep
    expand: true
  # dpkg would ask about a configuration file at every change of the template, so postinstall copies it there. rpm never asks,
  # and would rename the operator's file if an upgrade no longer had it.
  - src: deploy/package/lockstep.yaml
    dst: /usr/share/lockstep/lockstep.yaml
    file_info: {mode: 0644}
  - src: deploy/package/lockstep.yaml
    dst: /etc/lockstep/lockstep.yaml
    type: config|noreplace
    file_info: {mode: 0644}
    packager: rpm
  - src: bin/package/lockstep.service
    dst: /usr/lib/systemd/system/lockstep.service
  - src: deploy/systemd/after-kafka.conf
    dst: /usr/lib/systemd/system/lockstep.service.d/after-kafka.conf
  - src: bin/package/lockstep-floating.service
    dst: /usr/lib/systemd/system/lockstep-floating.service
  - src: deploy/package/sysusers.conf
    dst: /usr/lib/sysusers.d/lockstep.conf
    file_info: {mode: 0644}
  # This file must never change, or dpkg would ask those who have edited it.
  - src: deploy/package/needrestart.conf
    dst: /etc/needrestart/conf.d/lockstep.conf
    type: config|noreplace
    file_info: {mode: 0644}
    packager: deb
  - src: bin/package/tree/man
    dst: /usr/share/man/man1
    type: tree
  - src: bin/package/tree/completion/lockstep.bash
    dst: /usr/share/bash-completion/completions/lockstep
  - src: bin/package/tree/completion/lockstep.fish
    dst: /usr/share/fish/vendor_completions.d/lockstep.fish
  - src: bin/package/tree/completion/lockstep.zsh
    dst: /usr/share/zsh/vendor-completions/_lockstep
    packager: deb
  - src: bin/package/tree/completion/lockstep.zsh
    dst: /usr/share/zsh/site-functions/_lockstep
    packager: rpm
  - src: bin/package/tree/deploy/prometheus
    dst: /usr/share/lockstep/prometheus
    type: tree
  - src: bin/package/tree/deploy/grafana
    dst: /usr/share/lockstep/grafana
    type: tree
  # Laid out as in the repository, because messages and pages name each other so.
  - src: bin/package/tree/docs
    dst: /usr/share/doc/lockstep/docs
    type: tree
  - src: bin/package/tree/configs
    dst: /usr/share/doc/lockstep/configs
    type: tree
  - src: bin/package/tree/*.md
    dst: /usr/share/doc/lockstep
  - src: bin/package/tree/LICENSE
    dst: /usr/share/doc/lockstep/copyright
  - src: bin/package/tree/THIRD-PARTY-LICENSES
    dst: /usr/share/doc/lockstep/THIRD-PARTY-LICENSES

scripts:
  postinstall: deploy/package/postinstall
  preremove: deploy/package/preremove
  postremove: deploy/package/postremove

overrides:
  deb:
    depends: [passwd]
    recommends: [ca-certificates, nftables]
  rpm:
    depends: [/usr/sbin/useradd]
    recommends: [ca-certificates, nftables]

rpm:
  # Else the name of the machine that builds it.
  buildhost: localhost

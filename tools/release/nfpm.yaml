# Defines the Debian and RPM packages. $FILES contains the platform-independent files, and $BIN contains
# the binaries for one platform.
name: lockctl
arch: ${ARCH}
version: ${VERSION}
section: admin
maintainer: The lockctl maintainers
homepage: https://github.com/lockctl/lockctl
license: Apache-2.0
description: |-
  distributed locks, leader election and scheduled jobs
  lockctl runs a command under a distributed lock, as an elected leader or on a
  schedule. It stores its state in etcd, ZooKeeper, Kubernetes, a SQL database,
  Redis or DynamoDB, and includes a live web console.
recommends: [ca-certificates]
rpm:
  buildhost: localhost
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
scripts:
  postinstall: tools/release/postinstall.sh
  preremove: tools/release/preremove.sh
contents:
  - {src: $BIN/*, dst: /usr/bin/, expand: true, file_info: {mode: 0755}}
  - {src: $FILES/man/*, dst: /usr/share/man/man1/, expand: true, file_info: &text {mode: 0644}}
  - {src: $FILES/completions/lockctl.bash, dst: /usr/share/bash-completion/completions/lockctl, expand: true, file_info: *text}
  - {src: $FILES/completions/lockctl.fish, dst: /usr/share/fish/vendor_completions.d/lockctl.fish, expand: true, file_info: *text}
  - {src: $FILES/completions/lockctl.zsh, dst: /usr/share/zsh/vendor-completions/_lockctl, expand: true, file_info: *text, packager: deb}
  - {src: $FILES/completions/lockctl.zsh, dst: /usr/share/zsh/site-functions/_lockctl, expand: true, file_info: *text, packager: rpm}
  - {src: $FILES/LICENSE, dst: /usr/share/doc/lockctl/copyright, expand: true, file_info: *text}
  - {src: $FILES/NOTICES, dst: /usr/share/doc/lockctl/NOTICES, expand: true, file_info: *text}
  - {src: deploy/systemd/*.service, dst: /usr/lib/systemd/system/, file_info: *text}
  - {dst: /etc/lockctl, type: dir, file_info: {mode: 0755}}
  # The file may contain a password. systemd reads it as root, so no other user needs access.
  - {src: deploy/systemd/lockctl.env, dst: /etc/lockctl/lockctl.env, type: config|noreplace, file_info: {mode: 0600}}

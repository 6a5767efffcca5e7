#!/bin/sh
set -e
# Only at a removal, which dpkg calls "remove" and rpm "0". The user stays, since files may be its own.
[ "$1" = remove ] || [ "$1" = 0 ] || exit 0
if [ -d /run/systemd/system ]; then
	systemctl stop lockctl-console.service 'lockctl-job@*.service' 'lockctl-hold@*.service' || true
	systemctl disable --quiet lockctl-console.service lockctl-job@.service lockctl-hold@.service || true
fi

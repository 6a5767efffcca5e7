#!/bin/sh
set -e
# Run only on removal (dpkg passes "remove" and rpm passes "0"), not on upgrade. The lockctl user is kept,
# because it may still own files.
[ "$1" = remove ] || [ "$1" = 0 ] || exit 0
if [ -d /run/systemd/system ]; then
	systemctl stop lockctl-console.service 'lockctl-cron@*.service' 'lockctl-job@*.service' 'lockctl-hold@*.service' || true
	systemctl disable --quiet lockctl-console.service lockctl-cron@.service lockctl-job@.service lockctl-hold@.service || true
fi

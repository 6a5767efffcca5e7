#!/bin/sh
set -e
getent passwd lockctl >/dev/null ||
	useradd --system --user-group --home-dir /var/lib/lockctl --no-create-home --shell /usr/sbin/nologin lockctl
# Jobs and holders go on in their old version: a restart would end the commands that they run.
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	systemctl try-restart --no-block lockctl-console.service || true
fi

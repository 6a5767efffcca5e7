#!/bin/sh
set -e
getent passwd lockctl >/dev/null ||
	useradd --system --user-group --home-dir /var/lib/lockctl --no-create-home --shell /usr/sbin/nologin lockctl
# Restart only the console. Restarting cron, job and hold units would terminate the commands that they run.
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	systemctl try-restart --no-block lockctl-console.service || true
fi

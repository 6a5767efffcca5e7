#!/bin/sh
# Starts and stops the etcd and ZooKeeper clusters defined in this directory.
#
#	cluster.sh up | down | ps | logs
#
# Works with "docker compose" and with docker-compose 1.29. Set ETCD_IMAGE, ZOOKEEPER_IMAGE or
# LOCKCTL_IMAGE to override the image names. If no registry is reachable, run images.sh first to
# build the images locally.
set -eu

here=$(cd "$(dirname "$0")" && pwd)

compose() {
	if docker compose version >/dev/null 2>&1; then
		set -- docker compose --project-name lockctl "$@"
	elif command -v docker-compose >/dev/null; then
		set -- docker-compose --project-name lockctl "$@"
	else
		echo "cluster.sh: neither docker compose nor docker-compose is installed" >&2
		exit 1
	fi
	COMPOSE_FILE="$here/etcd.yml:$here/zookeeper.yml:$here/console.yml" "$@"
}

console_image() {
	dir=$(mktemp -d)
	trap 'rm -rf "$dir"' EXIT
	trap 'exit 130' INT TERM # some shells skip the EXIT trap on a signal
	(cd "$here/.." && GOOS=linux CGO_ENABLED=0 go build -modfile=current.mod -trimpath -tags grpcnotrace -ldflags '-s -w' -o "$dir/lockctl" ./cmd/lockctl)
	docker build --quiet --tag "${LOCKCTL_IMAGE:-lockctl:dev}" --file "$here/Dockerfile" "$dir" >/dev/null
}

# wait_healthy waits until every server passes its health check. docker-compose 1.29 lacks "up --wait".
wait_healthy() {
	for _ in $(seq 120); do
		unhealthy=
		for id in $(compose ps --quiet etcd1 etcd2 etcd3 zk1 zk2 zk3); do
			state=$(docker inspect --format '{{.State.Health.Status}}' "$id")
			[ "$state" = healthy ] || unhealthy=$id
		done
		[ -n "$unhealthy" ] || return 0
		sleep 1
	done
	compose ps >&2
	echo "cluster.sh: timed out waiting for all servers to become healthy; run cluster.sh logs for details" >&2
	return 1
}

case ${1:-} in
up)
	console_image
	compose up -d
	wait_healthy
	echo "etcd:      etcd://127.0.0.1:${ETCD1_PORT:-12379},127.0.0.1:${ETCD2_PORT:-22379},127.0.0.1:${ETCD3_PORT:-32379}"
	echo "ZooKeeper: zk://127.0.0.1:${ZK1_PORT:-12181},127.0.0.1:${ZK2_PORT:-22181},127.0.0.1:${ZK3_PORT:-32181}"
	echo "console:   http://127.0.0.1:${CONSOLE_PORT:-8700}/"
	;;
down) compose down --volumes --remove-orphans ;;
ps) compose ps ;;
logs) compose logs ;;
*)
	echo "usage: cluster.sh up | down | ps | logs" >&2
	exit 2
	;;
esac

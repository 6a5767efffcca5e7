#!/bin/sh
# Starts and stops the etcd cluster, the ZooKeeper ensemble and the console that this directory defines.
#
#	cluster.sh up              get the images, start the containers, and wait until all are healthy
#	cluster.sh down            remove the containers, networks and volumes
#	cluster.sh ps              list the containers
#	cluster.sh logs            print the logs of all containers
#	cluster.sh compose ARGS    run Compose with this project's files and images
#
# Works with "docker compose" and with docker-compose 1.29. These variables are optional:
#
#	COMPOSE_PROJECT_NAME            the project, by default lockctl
#	ETCD1_PORT to ETCD3_PORT,       the ports on the loopback interface; a second project needs its own
#	ZK1_PORT to ZK3_PORT, CONSOLE_PORT
#	ETCD_IMAGE, ZOOKEEPER_IMAGE     the server images; by default the official ones, or those that
#	                                images.sh builds if the official ones cannot be pulled
#	LOCKCTL_IMAGE                   the name for the console image that "up" builds from this checkout
set -eu

here=$(cd "$(dirname "$0")" && pwd)
project=${COMPOSE_PROJECT_NAME:-lockctl}
services="etcd1 etcd2 etcd3 zk1 zk2 zk3 console"

fail() {
	echo "cluster.sh: $*" >&2
	exit 1
}

require_engine() {
	command -v docker >/dev/null || fail "docker is not installed; install Docker Engine and Docker Compose"
	problem=$(docker info 2>&1) && return
	case $problem in
	*[Pp]"ermission denied"*) fail "no permission to use the Docker engine; join the docker group or run as root" ;;
	*) fail "cannot reach a Docker engine; start one, or check DOCKER_HOST and the output of \"docker info\"" ;;
	esac
}

# find_compose sets $compose to the command that runs Compose.
find_compose() {
	if docker compose version >/dev/null 2>&1; then
		compose="docker compose"
	elif command -v docker-compose >/dev/null; then
		compose=docker-compose
	else
		fail "Docker Compose is not installed; install the Compose plugin or docker-compose 1.29"
	fi
}

compose() {
	COMPOSE_FILE="$here/etcd.yml:$here/zookeeper.yml:$here/console.yml" $compose --project-name "$project" "$@"
}

has_image() {
	docker image inspect "$1" >/dev/null 2>&1
}

# official_image SERVER prints the default image in the server's Compose file.
official_image() {
	# shellcheck disable=SC2016 # the pattern matches a literal ${
	sed -n 's/^ *image: ${[A-Z_]*:-\(.*\)}$/\1/p' "$here/$1.yml"
}

# server_image SERVER prints the official image, unless only the substitute from images.sh is present.
server_image() {
	official=$(official_image "$1")
	substitute=$("$here/images.sh" name "$1")
	if ! has_image "$official" && has_image "$substitute"; then
		echo "$substitute"
	else
		echo "$official"
	fi
}

# select_images exports the image names for the Compose files. It keeps the names that the user has set.
select_images() {
	ETCD_IMAGE=${ETCD_IMAGE:-$(server_image etcd)}
	ZOOKEEPER_IMAGE=${ZOOKEEPER_IMAGE:-$(server_image zookeeper)}
	tag=dev-$project
	[ "$project" != lockctl ] || tag=dev
	LOCKCTL_IMAGE=${LOCKCTL_IMAGE:-lockctl:$tag}
	export ETCD_IMAGE ZOOKEEPER_IMAGE LOCKCTL_IMAGE
}

# pull_image SERVER VARIABLE VALUE pulls a server's image if it is missing, or else adds the server to
# $to_build. An image that the user has selected with VARIABLE is never replaced by another.
pull_image() {
	image=${3:-$(official_image "$1")}
	has_image "$image" && return
	echo "pulling $image"
	problem=$(docker pull --quiet "$image" 2>&1) && return
	problem=$(printf '%s\n' "$problem" | tail -n 1)
	[ -z "$3" ] || fail "cannot pull $image ($problem); correct or unset $2"
	substitute=$("$here/images.sh" name "$1")
	echo "cannot pull $image ($problem); using $substitute"
	has_image "$substitute" || to_build="$to_build $1"
}

# get_images builds all substitutes with one call of images.sh, which checks their requirements first.
get_images() {
	to_build=
	pull_image etcd ETCD_IMAGE "${ETCD_IMAGE:-}"
	pull_image zookeeper ZOOKEEPER_IMAGE "${ZOOKEEPER_IMAGE:-}"
	[ -n "$to_build" ] || return 0
	echo "running images.sh$to_build, which takes a few minutes"
	# shellcheck disable=SC2086 # a list of words
	"$here/images.sh" $to_build >"$work/log" 2>&1 && return
	fail "cannot pull the server images or build substitutes ($(tail -n 1 "$work/log")); fix that, or restore access to the registry"
}

build_console_image() {
	mkdir -p "$work/image/var/lib/lockctl"
	(cd "$here/.." && GOOS=linux CGO_ENABLED=0 go build -modfile=current.mod -trimpath -tags grpcnotrace -ldflags '-s -w' -o "$work/image/lockctl" ./cmd/lockctl)
	chmod -R a+rX "$work/image" # the console does not run as root, and the umask may be strict
	docker build --quiet --tag "$LOCKCTL_IMAGE" --file "$here/Dockerfile" "$work/image" >/dev/null
}

# is_healthy SERVICE finds the container by its labels, because Compose v1 and v2 name containers differently.
is_healthy() {
	id=$(docker ps -aq --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1")
	[ "$(docker inspect --format '{{.State.Status}} {{.State.Health.Status}}' "$id" 2>/dev/null)" = "running healthy" ]
}

# wait_healthy waits until every container passes its health check. docker-compose 1.29 lacks "up --wait".
wait_healthy() {
	deadline=$(($(date +%s) + 120))
	while :; do
		unhealthy=
		for service in $services; do
			is_healthy "$service" || unhealthy="$unhealthy $service"
		done
		[ -n "$unhealthy" ] || return 0
		[ "$(date +%s)" -lt "$deadline" ] || fail "not healthy after 2 minutes:$unhealthy; run $here/cluster.sh logs for details"
		sleep 1
	done
}

up() {
	command -v go >/dev/null || fail "go is not installed; it is required to build the console image"
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	trap 'exit 130' INT TERM # some shells skip the EXIT trap on a signal
	get_images
	select_images
	build_console_image
	compose up -d
	wait_healthy
	echo "etcd:      etcd://127.0.0.1:${ETCD1_PORT:-12379},127.0.0.1:${ETCD2_PORT:-22379},127.0.0.1:${ETCD3_PORT:-32379}"
	echo "ZooKeeper: zk://127.0.0.1:${ZK1_PORT:-12181},127.0.0.1:${ZK2_PORT:-22181},127.0.0.1:${ZK3_PORT:-32181}"
	echo "console:   http://127.0.0.1:${CONSOLE_PORT:-8700}/"
}

# Compose v1 silently rewrites other names, so the labels and networks would not match the project.
case $project in
[_-]* | *[!abcdefghijklmnopqrstuvwxyz0-9_-]*)
	fail "COMPOSE_PROJECT_NAME must contain only lowercase letters, digits, - and _, and start with a letter or digit"
	;;
esac

case $#:${1:-} in
1:up | 1:down | 1:ps | 1:logs) require_engine ;;
*:compose) ;; # some Compose commands, such as config, need no engine
*)
	echo "usage: cluster.sh up | down | ps | logs | compose ARGS..." >&2
	exit 2
	;;
esac
find_compose
[ "$1" = up ] || select_images

case $1 in
up) up ;;
down) compose down --volumes --remove-orphans ;;
ps) compose ps ;;
logs) compose logs --no-color --timestamps ;;
compose) shift && compose "$@" ;;
esac

#!/bin/sh
# Installs the test dependencies that are missing:
#
#   - Debian packages: ZooKeeper's jars, a JDK, Chromium, PostgreSQL, PgBouncer, MariaDB, Redis, nginx,
#     Prometheus, Alertmanager, Node.js, Python, mmdebstrap, docker-compose (without a container engine), and
#     the other lock clients that the tests compare with. This step requires root. For other users, the script only
#     lists the missing packages.
#   - dynalite, a DynamoDB emulator, and axe-core, an accessibility checker, from npm into the user's cache directory.
#   - The Kubernetes API server and oauth2-proxy. See kubernetes.sh and oauth2-proxy.sh.
set -eu

missing=
need() { # need PACKAGE COMMAND…: adds PACKAGE to $missing if COMMAND fails
	package=$1
	shift
	"$@" >/dev/null 2>&1 || missing="$missing $package"
}

has_jar() { ls /usr/share/java/"$1"*.jar; }
has_postgres() { ls /usr/lib/postgresql/*/bin/initdb; }
kazoo() { python3 -c 'import kazoo' || /usr/bin/python3 -c 'import kazoo'; }

need zookeeper has_jar zookeeper
need default-jdk-headless command -v javac
need chromium command -v chromium
need postgresql has_postgres
need mariadb-server test -x /usr/sbin/mariadbd
need redis-server command -v redis-server
need pgbouncer test -x /usr/sbin/pgbouncer
need nginx-light test -x /usr/sbin/nginx
need prometheus command -v promtool
need prometheus-alertmanager command -v prometheus-alertmanager
need mmdebstrap command -v mmdebstrap
need systemd command -v systemd-analyze
need jq command -v jq
need docker-compose command -v docker-compose
need python3 command -v python3
need nodejs command -v node
need npm command -v npm
need etcd-client command -v etcdctl
need etcd-server test -x /usr/bin/etcd
need python3-kazoo kazoo
need libcurator-recipes-java has_jar curator-recipes

debian() {
	[ -n "$missing" ] || return 0
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		echo "these packages are not installed, so the tests that need them will be skipped:$missing" >&2
		return 0
	fi
	echo "installing:$missing" >&2
	export DEBIAN_FRONTEND=noninteractive
	# The tests start their own servers, so keep Debian from starting each package's server during installation.
	# The policy is temporary: Debian still starts those servers at the next boot.
	policy=/usr/sbin/policy-rc.d
	if [ ! -e "$policy" ]; then
		printf '#!/bin/sh\nexit 101\n' >"$policy"
		chmod +x "$policy"
		trap 'rm -f "$policy"' EXIT
	fi
	apt-get update -qq
	# Word splitting is intended.
	# shellcheck disable=SC2086
	apt-get install -y -qq --no-install-recommends $missing >/dev/null
}

npm_dir="${XDG_CACHE_HOME:-$HOME/.cache}/lockctl/npm" # where the tests find these packages

npm_package() { # npm_package NAME VERSION
	! grep -qs "\"version\": \"$2\"" "$npm_dir/node_modules/$1/package.json" || return 0
	if ! command -v npm >/dev/null; then
		echo "cannot install $1 without npm, so the tests that need it will be skipped" >&2
		return 0
	fi
	echo "installing: $1 $2" >&2
	mkdir -p "$npm_dir"
	npm install --prefix "$npm_dir" --save-exact --no-audit --no-fund --loglevel error "$1@$2" >/dev/null
}

debian
npm_package dynalite 4.0.0
npm_package axe-core 4.14.1
"$(dirname "$0")/kubernetes.sh" quick
"$(dirname "$0")/oauth2-proxy.sh" quick

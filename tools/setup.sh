#!/bin/sh
# Installs the test dependencies that are missing.
#
#   setup.sh essential   what "make test" needs: ZooKeeper's jars, Java, PostgreSQL, Redis and a headless browser
#   setup.sh linters     what "make check" needs: the linters and type checkers for scripts
#   setup.sh             what the tests need: also the other servers, the programs that lockctl integrates with, and other
#                        lock clients
#
# Debian packages require root. For other users, the script only lists them. Everything else goes into the user's cache
# directory. The tests start their own servers, so the script neither starts a server nor leaves one enabled at boot.
set -eu

case $* in
"" | essential | linters) ;;
*) echo "usage: setup.sh [essential | linters]" >&2 && exit 2 ;;
esac

missing=
need() { # need PACKAGE COMMAND…: adds PACKAGE to $missing if COMMAND fails
	package=$1
	shift
	"$@" >/dev/null 2>&1 || missing="$missing $package"
}

has_jar() { ls /usr/share/java/"$1"*.jar; }
has_postgres() { ls /usr/lib/postgresql/*/bin/initdb || command -v initdb; }

need_essential() {
	need libzookeeper-java has_jar zookeeper
	need default-jre-headless command -v java
	need postgresql has_postgres
	need redis-server command -v redis-server
	need chromium-headless-shell command -v chromium-headless-shell
}

need_rest() {
	need default-jdk-headless command -v javac
	need mariadb-server test -x /usr/sbin/mariadbd
	need pgbouncer test -x /usr/sbin/pgbouncer
	need nginx-light test -x /usr/sbin/nginx
	need libnginx-mod-stream test -e /usr/lib/nginx/modules/ngx_stream_module.so
	need haproxy test -x /usr/sbin/haproxy
	need prometheus command -v promtool
	need prometheus-alertmanager command -v prometheus-alertmanager
	need mmdebstrap command -v mmdebstrap
	need systemd command -v systemd-analyze
	need strace command -v strace
	need jq command -v jq
	need curl command -v curl
	need docker-compose command -v docker-compose
	need python3 command -v python3
	need nodejs command -v node
	need npm command -v npm
	need etcd-client command -v etcdctl
	need etcd-server test -x /usr/bin/etcd
	need python3-kazoo /usr/bin/python3 -c 'import kazoo'
	need libcurator-recipes-java has_jar curator-recipes
	need krb5-kdc test -x /usr/sbin/krb5kdc
	need krb5-admin-server test -x /usr/sbin/kadmin.local
	need krb5-user command -v kinit
}

need_linters() {
	need shellcheck command -v shellcheck
	need flake8 command -v flake8
	need mypy command -v mypy
	need nodejs command -v node
	need npm command -v npm
}

# The services that Debian enables with those packages and their dependencies.
services="postgresql redis-server mariadb rsync pgbouncer nginx haproxy prometheus prometheus-alertmanager etcd krb5-kdc krb5-admin-server"
policy=/usr/sbin/policy-rc.d

# enabled SERVICE checks the links themselves, because systemctl may be missing or unusable in a container.
enabled() { [ -L "/etc/systemd/system/multi-user.target.wants/$1.service" ] || ls /etc/rc2.d/S??"$1" >/dev/null 2>&1; }

# hold_services keeps Debian from starting servers, and records what restore_services must undo.
hold_services() {
	disabled='' own_policy=''
	for service in $services; do
		enabled "$service" || disabled="$disabled $service"
	done
	trap restore_services EXIT
	trap 'exit 130' HUP INT TERM # some shells skip the EXIT trap on a signal
	[ ! -e "$policy" ] || return 0
	own_policy=yes
	printf '#!/bin/sh\nexit 101\n' >"$policy"
	chmod +x "$policy"
}

restore_services() {
	[ -z "$own_policy" ] || rm -f "$policy"
	for service in $disabled; do
		rm -f "/etc/systemd/system/multi-user.target.wants/$service.service"
		! enabled "$service" || update-rc.d "$service" disable
	done
}

debian() {
	[ -n "$missing" ] || return 0
	if [ "$(id -u)" != 0 ] || ! grep -qsx ID=debian /etc/os-release; then
		echo "not installing these Debian packages, which requires root on Debian:$missing" >&2
		return 0
	fi
	echo "installing:$missing" >&2
	export DEBIAN_FRONTEND=noninteractive
	hold_services
	apt-get update -qq
	# shellcheck disable=SC2086 # word splitting is intended
	apt-get install -y -qq --no-install-recommends $missing >/dev/null
}

npm_dir="${XDG_CACHE_HOME:-$HOME/.cache}/lockctl/npm" # where the tests find these packages

npm_package() { # npm_package NAME VERSION
	! grep -qs "\"version\": \"$2\"" "$npm_dir/node_modules/$1/package.json" || return 0
	if ! command -v npm >/dev/null; then
		echo "cannot install $1 without npm, so the checks that need it cannot run" >&2
		return 0
	fi
	echo "installing: $1 $2" >&2
	mkdir -p "$npm_dir"
	npm install --prefix "$npm_dir" --save-exact --no-audit --no-fund --loglevel error "$1@$2" >/dev/null
}

if [ "$*" = linters ]; then
	need_linters
	debian
	npm_package eslint 9.39.5
	npm_package @eslint/js 9.39.5
	npm_package globals 17.16.0
	npm_package typescript 5.9.3
	npm_package @types/node 20.19.43
	exit 0
fi

need_essential
[ "$*" = essential ] || need_rest
debian
[ "$*" != essential ] || exit 0
npm_package dynalite 4.0.0 # a DynamoDB emulator
npm_package axe-core 4.14.1 # an accessibility checker
"$(dirname "$0")/kubernetes.sh" quick
"$(dirname "$0")/oauth2-proxy.sh" quick

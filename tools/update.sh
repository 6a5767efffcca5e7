#!/bin/sh
# Upgrades the dependencies in current.mod as far as the installed Go version allows.
set -eu
cd "$(dirname "$0")/.."
export GOTOOLCHAIN=local

# Most indirect requirements follow the direct ones, because client-go and SQLite break if theirs are upgraded separately.
direct=$(go list -modfile=current.mod -m -f '{{if not (or .Main .Indirect)}}{{.Path}}{{end}}' all)
for module in $({ echo "$direct"; grep -o 'golang.org/x/[a-z0-9]*' current.mod; } | sort -u); do
	case $module in
	go.etcd.io/*) query=patch ;; # a new minor version would convert the data directories of "lockctl dev"
	*) query=upgrade ;;
	esac
	if ! log=$(go get -modfile=current.mod "$module@$query" 2>&1); then
		case $log in
		*"requires go >="*) log="$module: limited to patch releases, because the latest version needs a newer Go
$(go get -modfile=current.mod "$module@patch" 2>&1 || true)" ;;
		*) echo "$log" >&2; exit 1 ;;
		esac
	fi
	[ -z "$log" ] || echo "$log"
done
go mod tidy -modfile=current.mod

#!/bin/sh
# Runs "go test" with these arguments, and prints the time of each package and the ten
# slowest tests.
set -eu
tool() { go tool -modfile=tools/go.mod gotestsum "$@"; }
# While the compiler fills the disk cache, one fsync of a test server can outlast a lease. Memory has no such stalls.
if [ -z "${TMPDIR:-}" ] && findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | awk '$1 > 8e9 && $2 !~ /noexec|nosuid/ { ok = 1 } END { exit !ok }'; then
	export TMPDIR=/dev/shm
fi
times=$(mktemp)
trap 'rm -f "$times"' EXIT
code=0
tool --format pkgname --hide-summary skipped --jsonfile-timing-events "$times" -- "$@" || code=$?
echo
echo "The slowest tests:"
# A test that has others in it takes as long as they do.
tool tool slowest --threshold 1ms --jsonfile "$times" | awk '
	{ sub(/^github.com\/lockctl\/lockctl\//, ""); all[NR] = $0; name = $1 " " $2; while (sub(/\/[^\/]*$/, "", name) && name ~ / /) parent[name] = 1 }
	END { for (i = 1; i <= NR && n < 10; i++) { split(all[i], f, " "); if (!((f[1] " " f[2]) in parent)) { print "  " all[i]; n++ } } }'
exit "$code"

#!/bin/sh
# Runs "go test" with the given arguments, and prints each package's duration and the ten slowest tests.
set -eu
tool() { go tool -modfile=tools/go.mod gotestsum "$@"; }
# Prefer /dev/shm for temporary files. While the compiler writes to disk, a test server's fsync can outlast a lease.
if [ -z "${TMPDIR:-}" ] && findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | awk '$1 > 8e9 && $2 !~ /noexec|nosuid/ { ok = 1 } END { exit !ok }'; then
	export TMPDIR=/dev/shm
fi
times=$(mktemp)
trap 'rm -f "$times"' EXIT
code=0
tool --format pkgname --hide-summary skipped --jsonfile-timing-events "$times" -- "$@" || code=$?
echo
echo "Slowest tests:"
# Omit parent tests, because their durations include their subtests.
tool tool slowest --threshold 1ms --jsonfile "$times" | awk '
	{ sub(/^github.com\/lockctl\/lockctl\//, ""); all[NR] = $0; name = $1 " " $2; while (sub(/\/[^\/]*$/, "", name) && name ~ / /) parent[name] = 1 }
	END { for (i = 1; i <= NR && n < 10; i++) { split(all[i], f, " "); if (!((f[1] " " f[2]) in parent)) { print "  " all[i]; n++ } } }'
exit "$code"

#!/bin/sh
# Runs "go test" with the given arguments and without cached results, and prints one line for each package. For
# tools/stages, it also saves the events in a file whose path starts with $TEST_EVENTS. tools/versions names
# the file in $GOTESTSUM_JSONFILE instead.
set -eu
# Prefer /dev/shm for temporary files. While the compiler writes to disk, a test server's fsync can outlast a lease.
if [ -z "${TMPDIR:-}" ] && findmnt -bno AVAIL,OPTIONS /dev/shm 2>/dev/null | awk '$1 > 8e9 && $2 !~ /noexec|nosuid/ { ok = 1 } END { exit !ok }'; then
	export TMPDIR=/dev/shm
fi
if [ -n "${TEST_EVENTS:-}" ]; then
	export GOTESTSUM_JSONFILE="$TEST_EVENTS.$$.json"
	# tools/stages runs the tests that call tier.RealTime last, with the same flags.
	if [ "${TEST_REALTIME:-}" = last ]; then
		printf '%s\0' "$@" >"$TEST_EVENTS.$$.args"
		export TEST_REALTIME=defer
	fi
fi
gotestsum=$(go -C "$(dirname "$0")" tool -n gotestsum)
# The linter runs vet.
exec "$gotestsum" --format pkgname --format-hide-empty-pkg --hide-summary skipped -- -count 1 -vet off "$@"

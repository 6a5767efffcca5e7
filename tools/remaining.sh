#!/bin/sh
# Runs a test binary without the tests that "make test-unit" has completed earlier in the same run of tools/stages, and
# without those that match the pattern in $SKIP.
#
#   go test -exec "$PWD/tools/remaining.sh" PACKAGE...
#
# A test is complete if it passed or failed, and tier.Long skipped none of its subtests. Don't use this script on a package
# whose tests check testing.Short themselves. Outside tools/stages there are no earlier results, so only $SKIP applies.
set -eu

skip=${SKIP:-}
unset SKIP
if [ -n "${TEST_EVENTS:-}" ]; then
	package=$(go list -find) # "go test" runs the binary in the package's directory
	complete=$(find "$(dirname "$TEST_EVENTS")" -name 'test-unit.*.json' -exec cat {} + |
		grep -F "\"Package\":\"$package\"" |
		sed -nE 's@.*"Action":"(pass|fail)",.*"Test":"([^"/]*)".*@ran \2@p; s@.*"Test":"([^"/]*)/.*long test: .*@partial \1@p' |
		awk '
			$1 == "ran" { ran[$2] }
			$1 == "partial" { partial[$2] }
			END { for (test in ran) if (!(test in partial)) printf "|^%s$", test }')
	skip=$skip$complete
fi
exec "$@" -test.skip="${skip#|}"

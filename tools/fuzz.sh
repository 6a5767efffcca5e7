#!/usr/bin/env bash
# Fuzzes every parser. The argument is the total time in seconds, which is divided evenly among the fuzz
# targets: "fuzz.sh 3600" runs for an hour. A failing input is saved in the package's testdata/fuzz directory,
# where it becomes a regression test.
set -euo pipefail
cd "$(dirname "$0")/.."

mapfile -t targets < <(grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9]+' . | sort) # "./job/schedule_test.go:func FuzzSchedule"
each=$(($1 / ${#targets[@]}))
echo "${#targets[@]} targets, $each s each"
failed=() output=$(mktemp)
trap 'rm -f "$output"' EXIT
for target in "${targets[@]}"; do
	name=${target##* } package=${target%/*}
	# Limit minimization, which by default takes up to a minute for each interesting input.
	go test -run '^$' -fuzz "^$name\$" -fuzztime "${each}s" -fuzzminimizetime 10x "$package" 2>&1 | tee "$output" && continue
	# On a busy machine, a target can fail just because its time is up (golang/go#75804). Ignore that failure.
	if grep -q 'Failing input written' "$output" || ! grep -qx ' *context deadline exceeded' "$output"; then
		failed+=("$package $name")
	fi
done
if [ ${#failed[@]} -gt 0 ]; then
	printf 'failed: %s\n' "${failed[@]}"
	exit 1
fi

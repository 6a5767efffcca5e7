#!/bin/sh
# Measures the figures in docs/design/performance.md, and writes the reports into bin/figures. Run it on an idle machine.
# The page's chart is a copy of locks-etcd.svg.
set -u

# A failed benchmark does not discard the others.
failed=0
bench() { go run ./bench "$@" || failed=1; }

# The benchmarks build the CLI, which must use the same dependencies as they do: those of a release.
GOFLAGS="$(go env GOFLAGS) -modfile=current.mod"
export GOFLAGS
out=bin/figures
mkdir -p $out

bench -nodes 1,3 -duration 700ms -o $out/locks.md \
	-run '/(cycle|handoff-16)$|^(etcd|zookeeper)/(handoff-2|inside|retained|command|election|queue)'
bench -duration 700ms -run '/(held|browsed)-|/waiters|/orders|/long-wait' -o $out/scale.md
bench recipes -run '/(lock|contention|queue.*)$|^redis/' -o $out/recipes.md
bench rates -duration 5s -run '^(million|strict|paced-[0-9]+-90)/8/' -o $out/rates.md
bench growth -run '^(queue|semaphore|once|limiter|ls)/' -o $out/growth.md
bench ttl -speed 10 >$out/ttl.md
bench http -o $out/http.md
exit $failed

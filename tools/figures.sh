#!/bin/sh
# Measures the figures in docs/design/performance.md, and writes the reports into bin/figures. Run it on an idle machine.
set -eu

# The benchmarks build the CLI, which must use the same dependencies as they do: those of a release.
GOFLAGS="$(go env GOFLAGS) -modfile=current.mod"
export GOFLAGS
out=bin/figures
mkdir -p $out

go run ./bench -nodes 1,3 -duration 700ms -o $out/locks.md \
	-run '/(cycle|handoff-16)$|^(etcd|zookeeper)/(handoff-2|inside|retained|command|election|queue|wait|held|browsed)'
go run ./bench recipes -o $out/recipes.md
go run ./bench rates -duration 5s -run '^(million|strict|paced-[0-9]+-90)/8/' -o $out/rates.md
go run ./bench growth -o $out/growth.md
go run ./bench ttl -speed 10 >$out/ttl.md

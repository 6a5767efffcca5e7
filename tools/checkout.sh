#!/bin/sh
# Prints the directory that contains the source of a commit of the current repository, and extracts the commit first if
# necessary. The directory is in the user's cache and its path is stable, so Go's build cache covers it. Don't write to it.
set -eu

if ! commit=$(git rev-parse --quiet --verify "$1^{commit}"); then
	echo "commit $1 is not in this repository; in a shallow clone, run: git fetch --unshallow" >&2
	exit 1
fi
tree="${XDG_CACHE_HOME:-$HOME/.cache}/lockctl/commits/$commit/src"
if [ ! -d "$tree" ]; then
	parent=$(dirname "$tree")
	mkdir -p "$parent"
	partial=$(mktemp -d "$parent/partial.XXXXXX")
	trap 'rm -rf "$partial"' EXIT
	git -C "$(git rev-parse --show-toplevel)" archive --prefix=src/ -o "$partial/src.tar" "$commit"
	tar -x -f "$partial/src.tar" -C "$partial"
	# The rename is atomic. It fails if a concurrent run has finished first.
	mv "$partial/src" "$parent" 2>/dev/null || [ -d "$tree" ]
fi
echo "$tree"

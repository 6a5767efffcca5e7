#!/usr/bin/env bash
# Lints the Python, JavaScript and shell scripts of the current repository, including untracked ones, and type-checks those
# that are not test data. It skips the scripts in exempt.txt. "tools/setup.sh linters" installs the tools.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
modules=${XDG_CACHE_HOME:-$HOME/.cache}/lockctl/npm/node_modules
PATH=$modules/.bin:$PATH
cd "$(git rev-parse --show-toplevel)"

# language FILE prints the language of a script, judging by its name or else its first line.
language() {
	case $1 in
	*.py) echo python ;;
	*/assets/*.js) echo browser ;;
	*.js | *.mjs | *.cjs) echo node ;;
	*.sh | *.bash) echo shell ;;
	*) head -n 1 -- "$1" | sed -nE 's@^#!.*[/ ](python|node)[0-9.]*( .*)?$@\1@p; s@^#!.*[/ ](ba|da)?sh( .*)?$@shell@p' ;;
	esac
}

python=() python_tests=() node=() node_tests=() browser=() shell=()
while IFS= read -r -d '' file; do
	[[ -f $file ]] || continue # deleted, but still in the index
	[[ ${file##*/} != ?*.* || $file =~ \.(py|[mc]?js|sh|bash)$ ]] || continue
	! grep -qxF -- "$file" "$here/exempt.txt" || continue
	file=./$file # so that no name looks like a flag
	case $(language "$file"):$file in
	python:*/testdata/*) python_tests+=("$file") ;;
	python:*) python+=("$file") ;;
	node:*/testdata/*) node_tests+=("$file") ;;
	node:*) node+=("$file") ;;
	browser:*) browser+=("$file") ;;
	shell:*) shell+=("$file") ;;
	esac
done < <(git ls-files -z --cached --others --exclude-standard)

failed=()

# check TOOL [FLAG...] -- [FILE...] runs the tool if there are files, and records a failure.
check() {
	[[ ${*: -1} != -- ]] || return 0
	if ! command -v "$1" >/dev/null; then
		echo "lint.sh: $1 is not installed; run: tools/setup.sh linters" >&2
		failed+=("$1")
		return
	fi
	local argument command=()
	for argument; do
		[[ $argument == -- ]] || command+=("$argument") # tsc rejects the separator
	done
	"${command[@]}" || failed+=("$1")
}

tsc=(tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --target es2023)
check shellcheck -- "${shell[@]}"
check flake8 --isolated --max-line-length 130 -- "${python[@]}" "${python_tests[@]}"
check mypy --strict --python-version 3.9 --scripts-are-modules --cache-dir /dev/null --no-error-summary -- "${python[@]}"
NODE_PATH=$modules check eslint --config "$here/eslint.config.cjs" --max-warnings 0 -- "${node[@]}" "${node_tests[@]}" "${browser[@]}"
check "${tsc[@]}" --module nodenext --lib es2023 --typeRoots "$modules/@types" --types node -- "${node[@]}"
check "${tsc[@]}" --lib es2023,dom,dom.iterable -- "${browser[@]}"

if ((${#failed[@]} > 0)); then
	echo "lint.sh: failed: ${failed[*]}" >&2
	exit 1
fi

#!/usr/bin/env bash
# Lints the Python, JavaScript and shell scripts of the current repository, including untracked ones, and type-checks those
# that are not in a testdata folder. It skips the scripts in exempt.txt, and fails on a script in another language.
# "tools/setup.sh linters" installs the tools.
set -eo pipefail # with -u, the Bash of macOS rejects empty arrays

here=$(cd "$(dirname "$0")" && pwd)
modules=${XDG_CACHE_HOME:-$HOME/.cache}/lockctl/npm/node_modules
PATH=$modules/.bin:$PATH
export NODE_PATH=$modules MYPYPATH=examples/http
root=$(git rev-parse --show-toplevel)
cd "$root"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# detect FILE sets $language from the file's name, or else from its first line. It is empty if the file is not a script.
detect() {
	local line
	case $1 in
	*.py) language=python ;;
	*/assets/*.js | */assets/*.mjs) language=browser ;;
	*.js | *.mjs | *.cjs) language=node ;;
	*.sh | *.bash) language=shell ;;
	*.ts | *.[mc]ts | *.[jt]sx | *.pyi) language=unsupported ;;
	*)
		LC_ALL=C IFS= read -r -n 200 line <"$1" || true # the file may have no newline
		case $line in
		'#!'*python*) language=python ;;
		'#!'*[/\ ]sh* | '#!'*[/\ ][bd]ash*) language=shell ;;
		'#!'*) language=unsupported ;;
		*) language= ;;
		esac
		;;
	esac
}

failed=() python=() python_tests=() node=() node_tests=() browser=() shell=()
git ls-files -z --cached --others --exclude-standard >"$work/files"
while IFS= read -r -d '' file; do
	[[ -f $file && ! -L $file ]] || continue # the index also lists deleted files
	file=./$file                             # so that no name looks like a flag
	detect "$file"
	[[ -n $language ]] || continue
	if grep -qxF -- "${file#./}" "$here/exempt.txt"; then
		# A page's scripts share their globals, so TypeScript must read the exempt ones without checking them.
		[[ $language != browser ]] || { echo '// @ts-nocheck' && cat "$file"; } >"$work/${file##*/}"
		continue
	fi
	case $language:$file in
	python:*/testdata/*) python_tests+=("$file") ;;
	python:*) python+=("$file") ;;
	node:*/testdata/*) node_tests+=("$file") ;;
	node:*) node+=("$file") ;;
	browser:*) browser+=("$file") ;;
	shell:*) shell+=("$file") ;;
	*)
		echo "$file: no linter covers this script; use sh, Bash, Python, or JavaScript in a .mjs file" >&2
		failed+=("$file")
		;;
	esac
done <"$work/files"

# check TOOL [ARGUMENT...] runs a tool, and records its failure.
check() {
	if ! command -v "$1" >/dev/null; then
		echo "lint.sh: $1 is not installed; run: tools/setup.sh linters" >&2
	elif "$@"; then
		return
	fi
	failed+=("$1")
}

shopt -s nullglob
all_python=("${python[@]}" "${python_tests[@]}")
javascript=("${node[@]}" "${node_tests[@]}" "${browser[@]}")
tsc=(tsc --noEmit --allowJs --checkJs --strict --skipLibCheck --target es2023)
((${#shell[@]} == 0)) || check shellcheck --external-sources --source-path=SCRIPTDIR "${shell[@]}"
((${#all_python[@]} == 0)) || check flake8 --isolated --max-line-length 130 "${all_python[@]}"
for file in "${python[@]}"; do # separately, because mypy rejects two modules with the same name
	check mypy --strict --python-version 3.9 --cache-dir /dev/null --no-error-summary "$file"
done
((${#javascript[@]} == 0)) || check eslint --config "$here/eslint.config.cjs" --max-warnings 0 "${javascript[@]}"
((${#node[@]} == 0)) || check "${tsc[@]}" --module nodenext --lib es2023 --typeRoots "$modules/@types" --types node "${node[@]}"
((${#browser[@]} == 0)) || check "${tsc[@]}" --lib es2023,dom,dom.iterable "${browser[@]}" "$work"/*.js

if ((${#failed[@]} > 0)); then
	echo "lint.sh: failed: ${failed[*]}" >&2
	exit 1
fi

#!/bin/sh
# Installs oauth2-proxy in the user's cache directory, where the tests in cmd/internal/proxytest find it.
#
#   oauth2-proxy.sh build   compiles the version below, unless it is already built (takes minutes)
#   oauth2-proxy.sh quick   installs conda-forge's build with micromamba, unless oauth2-proxy is already installed
set -eu

version=v7.15.6
cache=${XDG_CACHE_HOME:-$HOME/.cache}
[ "$(uname)" != Darwin ] || cache=$HOME/Library/Caches
dir=$cache/lockctl/oauth2-proxy

case $1 in
build)
	! go version -m "$dir/oauth2-proxy" 2>/dev/null | grep -q "oauth2-proxy/v7.$version" || exit 0
	echo "building: oauth2-proxy $version" >&2
	GOFLAGS='' GOBIN=$dir CGO_ENABLED=0 go install "github.com/oauth2-proxy/oauth2-proxy/v7@$version"
	;;
quick)
	! PATH=$PATH:$dir:$dir/conda/bin command -v oauth2-proxy >/dev/null || exit 0
	if ! command -v micromamba >/dev/null; then
		echo 'oauth2-proxy is not installed, so the tests that need it will be skipped; to build it, run: tools/oauth2-proxy.sh build' >&2
		exit 0
	fi
	echo "installing: oauth2-proxy" >&2
	micromamba create --yes --quiet --prefix "$dir/conda" --channel conda-forge oauth2-proxy >/dev/null
	;;
esac

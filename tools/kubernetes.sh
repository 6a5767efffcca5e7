#!/bin/sh
# Installs the Kubernetes API server in the user's cache directory, where internal/testing/kubeserver finds it.
#
#   kubernetes.sh build   compiles the version in tools/kubernetes/go.mod, unless it is already built (takes minutes)
#   kubernetes.sh quick   installs conda-forge's build with micromamba, unless an API server is already installed
set -eu
cd "$(dirname "$0")/kubernetes"

cache=${XDG_CACHE_HOME:-$HOME/.cache}
[ "$(uname)" != Darwin ] || cache=$HOME/Library/Caches
dir=$cache/lockctl/kubernetes

case $1 in
build)
	version=$(go list -m -f '{{.Version}}' k8s.io/kubernetes)
	[ "$("$dir/kube-apiserver" --version 2>/dev/null)" != "Kubernetes $version" ] || exit 0
	echo "building: kube-apiserver $version" >&2
	CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=$version" \
		-o "$dir/kube-apiserver" k8s.io/kubernetes/cmd/kube-apiserver
	;;
quick)
	! PATH=$PATH:$dir:$dir/conda/bin command -v kube-apiserver >/dev/null || exit 0
	if ! command -v micromamba >/dev/null; then
		echo 'kube-apiserver is not installed, so the tests that need it will be skipped; to build it, run: make kubernetes' >&2
		exit 0
	fi
	echo "installing: kube-apiserver" >&2
	micromamba create --yes --quiet --prefix "$dir/conda" --channel conda-forge kubernetes-server >/dev/null
	;;
esac

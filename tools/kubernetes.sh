#!/bin/sh
# Puts the API server of Kubernetes into the user's cache directory, where internal/kubeserver looks.
#
#   kubernetes.sh build   compiles the version of tools/kubernetes/go.mod, once: it takes minutes
#   kubernetes.sh quick   takes conda-forge's, if there is none yet and micromamba is installed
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
		echo 'missing for the tests: kube-apiserver, which "make kubernetes" builds (tests that need it are skipped)' >&2
		exit 0
	fi
	echo "installing: kube-apiserver" >&2
	micromamba create --yes --quiet --prefix "$dir/conda" --channel conda-forge kubernetes-server >/dev/null
	;;
esac

#!/bin/bash
# build.sh VERSION DIR PROGRAM...: builds programs of a minor version of Kubernetes into DIR.
# A program is `e2e.test`, `etcd`, or a tool in the go.mod of that version.
# All get the same flags, so that they share Go's build cache.
set -euo pipefail
out=$(realpath --canonicalize-missing "$2")
cd "$(dirname "$0")/$1"
shift 2
export CGO_ENABLED=0 GOWORK=off
version=$(go list -m -f '{{.Version}}' k8s.io/kubernetes)
IFS=. read -r major minor _ <<< "${version#v}"
set_version="-X k8s.io/component-base/version"
# Without optimization, the build takes a fraction of the time. The programs mostly wait.
flags=(-buildvcs=false -gcflags='all=-N -l -dwarf=false'
    -ldflags="-s -w $set_version.gitVersion=$version $set_version.gitMajor=$major $set_version.gitMinor=$minor")
tools=$(go list tool)
mkdir -p "$out"
for program in "$@"; do
    if [[ $program == e2e.test ]]; then
        go test -c -vet=off "${flags[@]}" -o "$out/$program" k8s.io/kubernetes/test/e2e
    elif [[ $program == etcd ]]; then
        go build "${flags[@]}" -o "$out/$program" go.etcd.io/etcd/server/v3
    elif package=$(grep "/$program\$" <<< "$tools"); then
        go build "${flags[@]}" -o "$out/$program" "$package"
    else
        echo "$program is not a tool in $PWD/go.mod" >&2
        exit 2
    fi
done

#!/bin/bash
# programs.sh DIR: builds Kubernetes' e2e suite, Ginkgo and the programs of the test images into DIR.
# They are packages of the dependencies in go.mod. All get the same flags, so that they share Go's build cache.
set -euo pipefail
out=$1
cd "$(dirname "$0")"
export CGO_ENABLED=0 GOWORK=off
e2e=k8s.io/kubernetes/test
version=$(go list -m -f '{{.Version}}' k8s.io/kubernetes)
IFS=. read -r major minor _ <<< "${version#v}"
set_version="-X k8s.io/component-base/version"
# Without optimization, the build takes a fraction of the time. The programs mostly wait.
flags=(-buildvcs=false -gcflags='all=-N -l -dwarf=false'
    -ldflags="-s -w $set_version.gitVersion=$version $set_version.gitMajor=$major $set_version.gitMinor=$minor")
mkdir -p "$out"
go test -c -vet=off "${flags[@]}" -o "$out/e2e.test" $e2e/e2e
go build "${flags[@]}" -o "$out/" github.com/onsi/ginkgo/v2/ginkgo k8s.io/sample-apiserver \
    $e2e/images/{agnhost,nonewprivs,regression-issue-74839}

#!/bin/bash
# add.sh 1.37.2: writes the Go module whose dependencies are the programs of that release of Kubernetes.
set -euo pipefail
if [[ ! ${1-} =~ ^1\.[0-9]+\.[0-9]+$ ]]; then
    echo "usage: $0 VERSION, such as 1.37.2" >&2
    exit 2
fi
version=$1
export GOWORK=off
kubernetes=k8s.io/kubernetes
upstream=$(go list -m -f '{{.GoMod}}' "$kubernetes@v$version")
folder=$(dirname "$0")/${version%.*}
mkdir -p "$folder"
cd "$folder"

cat > suite.go <<END
// Package suite names the e2e suite, so that go.mod keeps its dependencies.
package suite

import _ "$kubernetes/test/e2e"
END
cat > go.mod <<END
module conformance

$(grep '^go ' "$upstream")

require $kubernetes v$version

tool (
github.com/onsi/ginkgo/v2/ginkgo
go.etcd.io/etcd/server/v3
$kubernetes/cmd/kube-apiserver
$kubernetes/cmd/kubectl
$kubernetes/test/images/agnhost
$kubernetes/test/images/nonewprivs
$kubernetes/test/images/regression-issue-74839
k8s.io/sample-apiserver
)

// Kubernetes takes these modules from its own tree, which Go does only for the main module.
replace (
$(awk -v tag="v0.${version#1.}" '$3 ~ /^\.\/staging\// { print $1, "=>", $1, tag }' "$upstream")
)
END
go mod tidy

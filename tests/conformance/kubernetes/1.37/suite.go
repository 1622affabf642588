// Package suite names the e2e suite, so that go.mod keeps its dependencies.
package suite

import _ "k8s.io/kubernetes/test/e2e"

// Package suites names packages of controller-runtime, so that go.mod keeps the dependencies of their tests.
package suites

import (
	_ "sigs.k8s.io/controller-runtime"
	_ "sigs.k8s.io/controller-runtime/pkg/envtest"
	_ "sigs.k8s.io/controller-runtime/pkg/metrics/filters"
)

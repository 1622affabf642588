// Package gateway names the conformance suite of the Gateway API, so that go.mod keeps its dependencies.
package gateway

import _ "sigs.k8s.io/gateway-api/conformance"

//go:build drills

package conformance_test

import (
	"testing"

	"rmq/replication/conformance"
	"rmq/replication/modes"
)

// Proves that the built-in modes pass the suite that other modes are held to.
func TestBuiltIn(t *testing.T) {
	conformance.Run(t, "rmq/cmd/mqbroker", modes.Names()...)
}

package main

import (
	"testing"

	"rmq/replication/conformance"
)

// Proves that the chain keeps the guarantee of its classes under kills and power cuts.
func TestConformance(t *testing.T) {
	conformance.Run(t, ".", "chain")
}

package wire

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// Proves that order is audited unless the client is free to choose a broker for each batch.
func TestOrderIsAudited(t *testing.T) {
	audited := func(d Driver, brokers ...string) bool {
		cell := results.Cell{Driver: d.Name(), Producers: 4, Window: 256}
		s := session{driver: d, cell: harness.Config{Cell: cell}, cluster: &loaded{brokers: brokers}}
		return !s.Abilities().Reorders
	}
	assert.True(t, audited(Driver{Clients: true}, "a"))
	assert.False(t, audited(Driver{Clients: true}, "a", "b"))
	assert.True(t, audited(Driver{}, "a", "b"), "raw requests keep to their connection")
}

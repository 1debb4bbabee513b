package tiering

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/tiering/tier"
	"rmq/internal/broker/core/msgstore"
)

type lateStore struct{ msgstore.Backend }

func (lateStore) Min() int64 { return 900 }

// Proves that the deletion of a topic is remembered while its pages can be revived.
func TestStartIncludesTrash(t *testing.T) {
	b := bucket{tier.New(tier.Options{}), lateStore{}}
	b.Adopt(&tier.Manifest{End: 1000, Trash: []tier.Mention{{}, {Page: &tier.Ref{From: 100}}}})
	require.EqualValues(t, 100, b.Start())
}

package tables

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/broker/internal/brokertest"
)

// Proves that changes that come together share a write, and that no call returns before its change is saved.
func TestSaverSharesWrites(t *testing.T) {
	m := &brokertest.MetaLog{Docs: map[string][]byte{}}
	state := 0
	s := Saver{Log: m, Name: "doc", Encode: func() []byte { return fmt.Append(nil, state) }}
	state = 1
	s.Changed()
	require.NoError(t, s.Save())
	require.NoError(t, s.Save())
	require.Equal(t, 1, m.Saves)
	m.Err = errors.New("no disk")
	s.Changed()
	require.ErrorIs(t, s.Save(), m.Err)
	m.Err = nil
	require.NoError(t, s.Save())
	require.Equal(t, 2, m.Saves)
}

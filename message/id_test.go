package message

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Proves that the digits of a position are those that fmt prints.
func TestRawIDDigits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pos := rapid.Int64().Draw(t, "pos")
		require.Equal(t, fmt.Sprintf("%016X", uint64(pos)), string(AppendRawID(nil, nil, pos)))
	})
}

// Proves that the shortcut of alone misses no property that delays a message.
func TestAloneSeesEveryDelay(t *testing.T) {
	names := []string{PropDelay}
	for _, p := range timedProps {
		names = append(names, p.name)
	}
	for _, name := range names {
		require.NotEmpty(t, AppendProperty(Properties(nil), name, "5").alone(), name)
	}
}

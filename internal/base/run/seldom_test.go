package run

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a text is due once in its pause, others beside it, and that memory and the log are bounded.
func TestSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Seldom
		require.True(t, s.Due("a"))
		require.True(t, s.Due("b"))
		time.Sleep(59 * time.Second)
		require.False(t, s.Due("a"))
		time.Sleep(time.Second)
		require.True(t, s.Due("a"))
		for i := range 1000 {
			require.Equal(t, i < maxSeldom-1, s.Due(strconv.Itoa(i)), i) // a was due just now
			require.LessOrEqual(t, len(s.last), maxSeldom)
		}
		time.Sleep(time.Minute)
		require.True(t, s.Due("later"))
	})
}

package monitor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that the history has the last hours and no more, in order, and that its memory is bounded whatever there is to remember.
func TestHistoryIsBounded(t *testing.T) {
	var h history
	for minute := range historyLength + 10 {
		h.begin(time.UnixMilli(int64(minute)))
		h.set(historyIn, "busy", float64(minute))
		if minute == 5 {
			h.set(historyIn, "once", 1)
		}
		if minute == 20 {
			h.set(historyIn, "later", 1)
		}
	}
	busy := h.line(historyIn, "busy")
	require.Len(t, busy, historyLength)
	require.Equal(t, []float64{10, 11}, busy[:2])
	require.EqualValues(t, historyLength+9, busy[historyLength-1])
	require.EqualValues(t, 1, h.line(historyIn, "later")[10])
	require.Len(t, h.lines, 2, "a topic without messages in all that time takes no memory")
	for i := range 2 * maxHistories {
		h.set(historyLag, string(rune('a'+i)), 1)
	}
	require.Len(t, h.lines, maxHistories)
}

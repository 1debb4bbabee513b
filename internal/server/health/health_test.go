package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that a condition keeps its date while its text changes, is hidden during its patience, and begins anew after it ended.
func TestList(t *testing.T) {
	var l List
	at := func(second int64, found ...Condition) []Condition {
		return l.Update(time.Unix(second, 0), func() []Condition { return found })
	}
	require.Empty(t, at(1, ReplicaBehind.New("1 MiB").About("n1")))
	got := at(9, ReplicaBehind.New("2 MiB").About("n1"), ReplicaBehind.New("").About("n2"), DiskFull.New(""))
	require.Len(t, got, 2)
	require.Equal(t, DiskFull, got[0].Kind)
	require.EqualValues(t, 1, got[1].Since.Unix())
	require.Empty(t, at(10))
	require.EqualValues(t, 11, at(11, DiskFull.New(""))[0].Since.Unix())
}

// Proves that events add up while they keep coming, and are forgotten after a quiet time.
func TestCounter(t *testing.T) {
	var c Counter
	for _, step := range []struct{ second, total, want int64 }{{1, 0, 0}, {2, 1, 1}, {50, 3, 3}, {100, 3, 3}, {110, 3, 0}, {111, 4, 1}} {
		require.Equal(t, step.want, c.Growth(time.Unix(step.second, 0), step.total, time.Minute), step)
	}
}

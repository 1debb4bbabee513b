package tablelog

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// troubled is a log that has lost records, or takes appends slowly.
type troubled struct {
	log
	lost []int64
	room int              // appends that it still takes
	held []*engine.Append // taken, and not in the log yet
	slow bool

	failsAt int // the call of Entries that fails, counted from 1
}

func (l *troubled) Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error) {
	if l.failsAt--; l.failsAt == 0 {
		return nil, engine.ErrRepairing
	}
	return l.log.Entries(topic, queueID, from, limit)
}

func (l *troubled) Read(r *engine.ReadResult, q *engine.ReadQuery) error {
	if slices.Contains(l.lost, q.Offset) {
		return &engine.UnreadableError{Offset: q.Offset, Next: q.Offset + 1}
	}
	one := *q
	one.MaxCount = 1
	return l.log.Read(r, &one)
}

func (l *troubled) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	if !l.slow {
		return l.log.SubmitFront(ctx, as)
	}
	n := min(len(as), l.room)
	l.room -= n
	l.held = append(l.held, as[:n]...)
	if n < len(as) {
		return n, ctx.Err()
	}
	return n, nil
}

func newTroubled(t *testing.T, partBytes int) (*troubled, func() *Table) {
	l := &troubled{log: openLog(t, vfstest.NewHeap())}
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l, func() *Table {
		o := l.table().o
		o.Store = l
		o.PartBytes = partBytes
		return New(o)
	}
}

// Proves that a reader gets all that is left of a table, and learns where the gap is.
func TestLostRecords(t *testing.T) {
	l, table := newTroubled(t, 2)
	writer := table()
	// Offsets:                    0    1    2,3    4    5
	for _, text := range []string{"A", "b", "CCC", "d", "e"} {
		require.NoError(t, writer.Write(t.Context(), []byte(text), text < "a"))
	}
	require.NoError(t, l.WaitDispatchedPos(t.Context(), l.Max()))
	mark, _ := writer.Mark()

	for want, lost := range map[string][]int64{
		"CCC d e":   {0, 1},
		"CCC | e":   {4},
		"CCC d |":   {5},
		"A b | d e": {3},
		"A b | e":   {2, 4},
		"| b d e":   {0, 2},
		"|":         {0, 1, 2, 3, 4, 5},
	} {
		l.lost = lost
		reader := table()
		texts, gone, err := reader.Read()
		require.False(t, gone)
		var got []string
		for _, x := range texts {
			got = append(got, string(x.Bytes))
		}
		if err != nil {
			var gap *LostError
			require.ErrorAs(t, err, &gap)
			got = slices.Insert(got, gap.Intact, "|")
		}
		require.Equal(t, want, strings.Join(got, " "))
		require.Equal(t, err != nil, reader.Old(), "a leader writes the table whole")

		resumed := table()
		require.True(t, resumed.Resume(mark), "a file does not need the records")
		_ = resumed.Verify()
		require.Equal(t, err != nil, resumed.Old(), want)
	}
}

// Proves that a large table which outlasts its timeout, and the window of the store, is written once.
func TestLateTableIsWrittenOnce(t *testing.T) {
	l, table := newTroubled(t, 10<<10)
	writer := table()
	over, cancel := context.WithCancel(t.Context())
	cancel()
	l.slow, l.room = true, 3
	require.Error(t, writer.Write(over, make([]byte, 70<<10), true))
	l.room = math.MaxInt
	for range 2 {
		require.ErrorIs(t, writer.Ready(over), engine.ErrBusy)
		require.False(t, writer.Old())
	}
	require.Len(t, l.held, 7)

	l.slow = false
	_, err := l.SubmitFront(t.Context(), l.held)
	require.NoError(t, err)
	require.NoError(t, writer.Await(t.Context()))
	require.False(t, writer.Due())
	require.NoError(t, l.WaitDispatchedPos(t.Context(), l.Max()))
	texts, _, err := table().Read()
	require.NoError(t, err)
	require.Len(t, texts[0].Bytes, 70<<10)
}

// Proves that a table which the writer of the log does not renew counts as abandoned, and not before that is overdue.
func TestAbandoned(t *testing.T) {
	l, table := newTroubled(t, 10<<10)
	idle, busy := table(), table()
	busy.o.Queue++
	require.NoError(t, idle.Write(t.Context(), []byte("a"), true))
	for _, want := range []bool{false, true} {
		require.NoError(t, busy.Write(t.Context(), make([]byte, 80<<10), true))
		require.NoError(t, l.WaitDispatchedPos(t.Context(), l.Max()))
		require.True(t, idle.Old())
		require.Equal(t, want, idle.Abandoned())
	}
}

// Proves that a queue entry which cannot be read neither makes a table count as gone, nor releases its segment.
func TestUnreadableEntry(t *testing.T) {
	l, table := newTroubled(t, 100)
	require.NoError(t, table().Write(t.Context(), []byte("A"), true))
	require.NoError(t, l.WaitDispatchedPos(t.Context(), l.Max()))
	for call := 1; l.failsAt <= 0; call++ {
		l.failsAt = call
		reader := table()
		texts, gone, err := reader.Read()
		if err != nil {
			texts, gone, err = reader.Read()
		}
		require.NoError(t, err)
		require.Len(t, texts, 1)
		_, held := reader.Begin()
		require.True(t, held && !gone, "call %d", call)
	}
}

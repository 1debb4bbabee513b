package tablelog

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/base/virtualtime"
	"rmq/internal/lab/labtest"
)

// log is an engine that no other node copies.
type log struct{ *engine.Store }

func (log) Late(int64) error { return engine.ErrIndeterminate }

func openLog(t require.TestingT, disk vfs.FS) log {
	s, err := engine.Open(context.Background(), engine.Options{
		Dir: "/store", FS: disk, SegmentBytes: 64 << 10, QueueFileBytes: 20_000, MaxHashSlots: 100, MaxIndexEntries: 1000,
	})
	require.NoError(t, err)
	return log{s}
}

func (l log) table() *Table {
	return New(Options{Store: l, Host: netip.MustParseAddrPort("127.0.0.1:10911"), Stored: func(error) bool { return false }, PartBytes: 100, SegmentBytes: 64 << 10})
}

// fold applies what a table reads to a list of texts.
func fold(t require.TestingT, table *Table, list []string) []string {
	texts, gone, err := table.Read()
	require.NoError(t, err)
	if gone {
		list = nil
	}
	for _, x := range texts {
		if x.Whole {
			list = nil
		}
		list = append(list, string(x.Bytes))
	}
	return list
}

// Proves that every reader has the same table as the writer, whatever happens to the log: it is cut back, loses its end in a power cut,
// or is opened again. After a power cut the table is one that was written, and no older than the last one that was synced.
func TestModel(t *testing.T) {
	labtest.Checks(t, 30)
	virtualtime.Check(t, func(t *rapid.T) {
		disk := vfstest.NewHeap()
		l := openLog(t, disk)
		defer func() { _ = l.Close() }()
		writer, reader := l.table(), l.table()
		var list, follows []string    // what the writer has written, and what the reader knows
		history := []string{""}       // all states so far
		synced := 0                   // the newest of them that is on the disk
		positions := []int64{l.Max()} // the end of the log with each
		settle := func() { require.NoError(t, l.WaitDispatchedPos(context.Background(), l.Max())) }
		state := func(list []string) string { return strings.Join(list, "|") }
		for step := range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "do") {
			case 0: // the log is cut back, as that of a master that was replaced
				at := rapid.IntRange(synced, len(history)-1).Draw(t, "cut to")
				require.NoError(t, l.Retract(context.Background(), positions[at]))
				l.SetConfirm(1 << 62)
				history, positions = history[:at+1], positions[:at+1]
				list = fold(t, writer, list)
			case 1:
				require.NoError(t, l.Flush(context.Background()))
				synced = len(history) - 1
			case 2: // the power goes
				image := disk.CrashImage(rapid.Uint64().Draw(t, "seed"))
				_ = l.Close()
				disk = image
				l = openLog(t, disk)
				writer, reader = l.table(), l.table()
				list, follows = fold(t, writer, nil), nil
				at := slices.Index(history, state(list))
				require.GreaterOrEqual(t, at, synced, "%q was never written, or is too old", state(list))
				history, positions, synced = history[:at+1], positions[:at+1], at
				positions[at] = l.Max()
			default:
				text := fmt.Sprint(step, strings.Repeat("x", rapid.IntRange(0, 350).Draw(t, "size")))
				whole := writer.Due() || rapid.IntRange(0, 5).Draw(t, "whole") == 0
				require.NoError(t, writer.Write(context.Background(), []byte(text), whole))
				if whole {
					list = nil
				}
				list = append(slices.Clone(list), text)
				history, positions = append(history, state(list)), append(positions, l.Max())
			}
			settle()
			require.Equal(t, history[len(history)-1], state(list))
			if rapid.Bool().Draw(t, "read") {
				follows = fold(t, reader, follows)
				require.Equal(t, state(list), state(follows))
			}
			if m, ok := writer.Mark(); ok { // a file that was written now is good for a start
				again := l.table()
				require.True(t, again.Resume(m))
				require.Empty(t, fold(t, again, nil))
			}
		}
	})
}

// Proves that a mark of another log is told from one of this log at the same offset.
func TestMarkOfAnotherLog(t *testing.T) {
	marks := make([]Mark, 2)
	var last log
	for i := range marks {
		last = openLog(t, vfstest.NewHeap())
		defer last.Close()
		table := last.table()
		require.NoError(t, table.Write(t.Context(), []byte{byte('a' + i)}, true))
		require.NoError(t, last.WaitDispatchedPos(t.Context(), last.Max()))
		marks[i], _ = table.Mark()
	}
	require.Equal(t, marks[0].Pos, marks[1].Pos)
	require.False(t, last.table().Resume(marks[0]))
	require.True(t, last.table().Resume(marks[1]))
}

package storetool

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// countLive returns the number of records that a conversion would copy.
func countLive(t *testing.T, fsys vfs.FS, dir string) (n int, err error) {
	t.Helper()
	s, err := Open(Options{FS: fsys, Dir: dir})
	if err == nil {
		_, err = s.Live(t.Context(), func(*message.Record) error { n++; return nil })
	}
	return n, err
}

// asApache returns a copy of x as Apache's broker would have left it.
func asApache(t *testing.T, x stored) *vfstest.Heap {
	t.Helper()
	h := x.KillImage()
	require.NoError(t, h.RemoveAll("store/rmq"))
	require.NoError(t, h.MkdirAll("store/config", 0o755))
	require.NoError(t, vfs.ReplaceFile(h, "store/config/topics.json", []byte(`{"topicConfigTable":{"T":{}}}`)))
	return h
}

// Proves that a corrupt or missing consume queue costs a conversion no record, with and without a journal.
func TestLiveWithCorruptQueues(t *testing.T) {
	x := scrubbed(t, false)
	first := "store/consumequeue/T/0/" + format.FileName(0)
	for name, harm := range map[string]func(h vfs.FS) error{
		"flipped":      func(h vfs.FS) error { return writeInto(h, first, 400, 6, []byte{0x10}) },
		"zeroed":       func(h vfs.FS) error { return writeInto(h, first, 400, 0, make([]byte, 400)) },
		"no file":      func(h vfs.FS) error { return h.Remove(first) },
		"no directory": func(h vfs.FS) error { return h.RemoveAll("store/consumequeue/T/0") },
	} {
		noJournal := x.KillImage()
		require.NoError(t, noJournal.Remove("store/rmq/queues.journal"))
		for _, h := range []vfs.FS{x.KillImage(), noJournal, asApache(t, x)} {
			require.NoError(t, harm(h))
			n, err := countLive(t, h, "store")
			require.NoError(t, err, name)
			require.Equal(t, 200, n, name)
		}
	}
}

// Proves that a conversion fails where records only look expired, deleted, repeated or stale.
func TestLiveRejectsGuesses(t *testing.T) {
	x := scrubbed(t, false)
	h := x.KillImage()
	require.NoError(t, h.Remove(logDir+format.FileName(0)))
	_, err := countLive(t, h, "store")
	require.ErrorContains(t, err, "retention has not removed")

	const offsetAt, topicAt = 27, 88 + 180 + 1
	name, off := logFile(x.at[190].Pos)
	for _, field := range []int64{offsetAt, topicAt} {
		h = asApache(t, x)
		patch(t, h, name, off+field, add(255))
		_, err = countLive(t, h, "store")
		require.ErrorContains(t, err, "entry 63 of T/1 points at")
	}

	h = asApache(t, x)
	patch(t, h, name, off+100, add(1))
	for queue := range 3 {
		require.NoError(t, h.Remove(fmt.Sprintf("store/consumequeue/T/%d/%s", queue, format.FileName(1200))))
	}
	_, err = countLive(t, h, "store")
	require.ErrorContains(t, err, "cannot be read from position")
	rep := mustRepair(t, Options{FS: h, Dir: "store"}, RepairOptions{})
	require.EqualValues(t, 199, rep.Records)
}

// flakyLog spoils the reads of the log of "store" whose numbers are in [from, to).
type flakyLog struct {
	vfs.FS
	spoil           func(b []byte) (int, error)
	reads, from, to int
}

type flakyFile struct {
	vfs.File
	log *flakyLog
}

func (l *flakyLog) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := l.FS.OpenFile(name, flag, perm)
	if err != nil || flag != os.O_RDONLY || !strings.HasPrefix(name, logDir) {
		return f, err
	}
	return flakyFile{f, l}, nil
}

func (f flakyFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	f.log.reads++
	if f.log.reads > f.log.from && f.log.reads <= f.log.to {
		return f.log.spoil(b[:n])
	}
	return n, err
}

// Proves that a repair either fails or keeps every record when reads of a sound log go wrong for a while.
func TestRepairWithPassingFaults(t *testing.T) {
	labtest.Long(t)
	x := scrubbed(t, true)
	for name, spoil := range map[string]func(b []byte) (int, error){
		"error":   func([]byte) (int, error) { return 0, vfs.ErrIO },
		"timeout": func([]byte) (int, error) { return 0, os.ErrDeadlineExceeded },
		"short":   func(b []byte) (int, error) { return len(b) / 2, io.EOF },
		"zeros":   func(b []byte) (int, error) { clear(b); return len(b), nil },
	} {
		for dir, o := range map[string]RepairOptions{"copy": {To: "copy"}, "store": {InPlace: true}} {
			for from := range 12 {
				h := x.KillImage()
				_, err := Repair(t.Context(), Options{FS: &flakyLog{h, spoil, 0, from, from + 3}, Dir: "store"}, o)
				if err == nil || o.InPlace {
					require.EqualValues(t, 200, verify(t, Options{FS: h, Dir: dir}).Records, "%s, %s, read %d", name, dir, from)
				}
			}
		}
	}
}

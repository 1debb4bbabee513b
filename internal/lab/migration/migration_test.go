package migration

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/raftlog"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	goleak.VerifyTestMain(m)
}

func recorded(t *testing.T, name string) (string, *Expected) {
	t.Helper()
	return Unpack(t, "testdata/apache-"+name+".tar.gz")
}

// contents describes every file below dir.
func contents(t *testing.T, dir string) (all []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		require.NoError(t, err)
		info, err := d.Info()
		content, _ := os.ReadFile(name) // a directory has none
		all = append(all, fmt.Sprintf("%s %v %x", name, info.ModTime(), sha256.Sum256(content)))
		return err
	}))
	return all
}

func storeAt(dir string) storetool.Options {
	return storetool.Options{
		Dir: dir, MaxHashSlots: 50, MaxIndexEntries: 1000,
		Formats: map[string]engine.Framing{raftlog.FormatRaft: raftlog.Framing()},
	}
}

func faultsOf(t *testing.T, dir string) (faults []string) {
	t.Helper()
	s, err := storetool.Open(storeAt(dir))
	require.NoError(t, err)
	r, err := s.Verify(t.Context(), storetool.VerifyOptions{})
	require.NoError(t, err)
	for _, f := range r.Findings {
		if f.Severity == storetool.Fault {
			faults = append(faults, f.String())
		}
	}
	return faults
}

// expire removes the first segment, as retention does, and returns the first offset of Orders that is left.
func (e *Expected) expire(t *testing.T, dir string) int64 {
	t.Helper()
	const first = "00000000000000000000"
	if os.Remove(filepath.Join(dir, "commitlog", first)) != nil {
		require.NoError(t, os.Remove(filepath.Join(dir, "dledger-n0", "data", first)))
	}
	for _, m := range e.Orders {
		if m.Pos >= 65536 {
			return m.Offset
		}
	}
	panic("the log has one segment")
}

// Proves that each kind of Apache's stores becomes a raft group that finishes all its work once, with the same queue
// offsets although retention has removed the beginning, and that the source stays as it is.
func TestConvertRecorded(t *testing.T) {
	labtest.Long(t)
	for _, name := range []string{"4.9-plain", "4.9-dledger", "5.5-plain", "5.5-dledger", "5.5-controller"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, want := recorded(t, name)
			first := want.expire(t, dir)
			before := contents(t, dir)

			ns := Namesrv(t)
			g := NewGroup(t, ns)
			r := g.Convert(t, storeAt(dir))
			require.Equal(t, map[string]int64{"Gone": 3, "Again": 3}, r.Deleted)
			require.Equal(t, before, contents(t, dir))
			want.CheckGroup(t, ns, g, first)

			for i, n := range g {
				n.Stop(t)
				require.Empty(t, faultsOf(t, fmt.Sprint(n.Dir, "/raft-n", i)))
			}
		})
	}
}

// Proves that a broker on Apache's directory delivers what pop consumers had not finished, and not again at its next
// start.
func TestOpenRecorded(t *testing.T) {
	t.Parallel()
	dir, want := recorded(t, "5.5-plain")
	ns := Namesrv(t)
	n := NewNode(t, ns, dir)
	n.Start(t)
	want.Check(t, ns, n.Addr(), 0)
	n.Stop(t)
	n.Start(t)
	want.CheckFinished(t, ns, n.Addr(), 0)
	n.Stop(t)
	require.Equal(t, 1, strings.Count(n.Log.String(), "took over the messages"))
}

// Proves that store verify finds no fault in what Apache has written: it reads DLedger, and the tags in the index of 5.5.
func TestVerifyRecorded(t *testing.T) {
	for _, name := range []string{"4.9-dledger", "5.5-plain", "5.5-dledger"} {
		dir, _ := recorded(t, name)
		require.Empty(t, faultsOf(t, dir), name)
	}
}

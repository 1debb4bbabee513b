package lite

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/run"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that Check finds each kind of damage in the files of a running index, and that they are sound afterwards.
func TestCheck(t *testing.T) {
	rewrite := func(f func(b []byte) []byte) func(disk *vfstest.Faulty, file string) error {
		return func(disk *vfstest.Faulty, file string) error {
			text, _ := vfs.ReadFile(disk, file)
			return vfs.WriteSynced(disk, file, os.O_TRUNC, 0o644, f(text))
		}
	}
	kinds := map[string]func(disk *vfstest.Faulty, file string) error{
		"flipped":   rewrite(func(b []byte) []byte { b[len(b)/2] ^= 1; return b }),
		"zeroed":    rewrite(func(b []byte) []byte { return make([]byte, len(b)) }),
		"shifted":   rewrite(func(b []byte) []byte { return bytes.Repeat(b[:len(b)/2], 2) }),
		"truncated": rewrite(func(b []byte) []byte { return b[:len(b)/2] }),
		"deleted":   (*vfstest.Faulty).Remove,
		"unreadable": func(disk *vfstest.Faulty, file string) error {
			disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: file, Nth: 1, Err: vfs.ErrIO})
			return nil
		},
	}
	for kind, spoil := range kinds {
		for _, name := range []string{fmt.Sprintf("%020d%s", 0, linkSuffix), snapshotName} {
			w := newWorld(t)
			disk := vfstest.NewFaulty(w.disk)
			w.x.o.FS = disk
			for range 10 {
				w.send("a", 1)
				w.send("b", 1)
			}
			require.NoError(t, w.log.Flush(t.Context()))
			save := func() {
				w.settle()
				background := run.New(t.Context(), "test")
				require.NoError(t, w.x.snapshotIfDue(background))
				require.NoError(t, background.Wait())
			}
			w.settle()
			w.x.unsaved = 1 << 20
			save()

			require.NoError(t, spoil(disk, w.x.o.Dir+"/"+name))
			for _, want := range []int{1, 0} {
				damaged, err := w.x.Check()
				require.NoError(t, err)
				require.Equal(t, want, damaged, "%s %s", kind, name)
				save()
			}
			require.NoError(t, w.x.checkSnapshot())
			w.check("a", 0, 10)
			w.check("b", 0, 10)
			require.NoError(t, w.log.Close())
		}
	}
}

package engine

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/message"
)

// TestAppendReadsNothing proves that appends to a prepared segment that is not in the page cache
// never make the kernel read a page first: every write ends on a page boundary.
func TestAppendReadsNothing(t *testing.T) {
	readBytes := func() int64 {
		text, err := os.ReadFile("/proc/self/io")
		if err != nil {
			t.Skip("this system does not count the bytes a process reads:", err)
		}
		_, rest, _ := strings.Cut(string(text), "\nread_bytes: ")
		line, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseInt(line, 10, 64)
		require.NoError(t, err)
		return n
	}
	const total = 16 << 20
	for _, flush := range []FlushMode{AsyncFlush, SyncFlush} {
		t.Run(flush.String(), func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, Options{Dir: dir, Flush: flush, SegmentBytes: 2 * total, IndexDisabled: true})
			defer s.Close()
			require.NoError(t, s.WaitPrepared(context.Background()))
			files, err := filepath.Glob(dir + "/commitlog/*")
			require.NoError(t, err)
			for _, name := range files {
				f, err := vfs.OS.OpenFile(name, os.O_RDONLY, 0)
				require.NoError(t, err)
				require.NoError(t, f.Sync())
				require.NoError(t, f.DropCache(0, 0))
				require.NoError(t, f.Close())
			}
			body := make([]byte, 16<<10)
			rand.NewChaCha8([32]byte{1}).Read(body) // never fails
			rng := rand.New(rand.NewPCG(1, 2))
			before := readBytes()
			for n := 0; n < total; {
				size := 1 + rng.IntN(len(body))
				rec, err := message.AppendRecord(nil, &message.Message{Topic: "T", BornHost: bornHost, StoreHost: storeHost, Body: body[:size]})
				require.NoError(t, err)
				mustAppend(t, s, rec)
				n += len(rec)
			}
			// A page for each write would be half of the total; some pages of this program itself may have to be read.
			require.Less(t, readBytes()-before, int64(total/16))
		})
	}
}

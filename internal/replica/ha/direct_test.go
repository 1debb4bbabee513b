package ha

import (
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
)

// durableWrites counts the direct writes that also sync.
type durableWrites struct {
	vfs.FS
	n *atomic.Int64
}

func (d durableWrites) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return durableFile{f, d.n}, nil
}

type durableFile struct {
	vfs.File
	n *atomic.Int64
}

func (f durableFile) Direct() (vfs.DirectFile, error) {
	d, err := f.File.Direct()
	return durableDirect{d, f.n}, err
}

type durableDirect struct {
	vfs.DirectFile
	n *atomic.Int64
}

func (d durableDirect) WritePages(p []byte, off int64, durable bool) error {
	if durable {
		d.n.Add(1)
	}
	return d.DirectFile.WritePages(p, off, durable)
}

// Proves that a single node commits as the library does, with one call for write and sync, and that a master in dual write
// does not keep the bytes from its slave for that long.
func TestDirectWriteIsDurableWithoutSlave(t *testing.T) {
	count := func(adapt func(*Options), slaves int) int64 {
		var n atomic.Int64
		m := newNode(t, "a:0", both(adapt, func(o *Options) { o.Engine.Write = engine.WriteDirect }))
		m.wrap = func(heap vfs.FS) vfs.FS { return durableWrites{heap, &n} }
		m.open()
		for range slaves {
			newNode(t, "a:1", func(o *Options) { o.Slave, o.Master = true, m.s.Addr() }).open()
		}
		inSync(t, m, slaves)
		x := newSender(22)
		for range 20 {
			require.NoError(t, x.one(t.Context(), m))
		}
		return n.Load()
	}
	require.Greater(t, count(syncFlush, 0), int64(10))
	require.Zero(t, count(both(syncMode, syncFlush), 1))
}

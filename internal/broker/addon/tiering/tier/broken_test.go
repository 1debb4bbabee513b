package tier

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/objectstore"
)

// sealAll moves the clock on until all objects of open chains have a page.
func (n *testNode) sealAll() {
	n.t.Helper()
	n.settle()
	n.pass(pageAge)
	n.eventually("pages are made", func() bool {
		return !slices.ContainsFunc(n.Manifest().Chains, func(c Chain) bool { return !c.Closed && len(c.Objects) > 0 })
	})
}

// Proves that the loss of the newest object, page or list makes its own readers wait, and that later messages are read,
// get pages and expire.
func TestLostPart(t *testing.T) {
	for _, dir := range []string{dataDir, pagesDir, listsDir} {
		t.Run(dir, func(t *testing.T) {
			w := newWorld(t)
			w.rules.Store("padding", time.Hour)
			n := w.start(vfstest.NewHeap())
			n.send("A", 0, 3, 100)
			if n.settle(); dir != dataDir {
				n.sealAll()
			}
			for _, key := range w.keys(dir + "7d/") {
				require.NoError(t, w.bucket.Delete(t.Context(), key))
			}
			n.send("A", 0, 10, 100)
			n.send("B", 0, 30, 1000)
			n.evict()
			check := func() {
				n = n.restart()
				var r engine.ReadResult
				require.ErrorIs(t, n.Read(&r, &engine.ReadQuery{Topic: "A", Offset: 1, MaxCount: 8, MaxBytes: 1 << 20}), engine.ErrRepairing)
				require.EqualValues(t, 1, r.NextOffset)
				n.requireQueue(engine.QueueName{Topic: "A"}, 3)
				n.requireQueue(engine.QueueName{Topic: "B"}, 0)
			}
			check()
			n.sealAll()
			check()

			w.pass(8 * day)
			n.age("the class is empty", func() bool { return len(w.keys("/7d/")) == 0 })
			n.age("the manifest is empty", func() bool { return n.Manifest().Sum().Bytes == 0 })
			n.awaitLow("A", 13)
		})
	}
}

// Proves that an object which was cut short is set apart in the round that makes the page of its class.
func TestShortObject(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("A", 0, 3, 100)
	n.settle()
	require.NoError(t, w.bucket.Put(t.Context(), w.keys(dataDir + "7d/")[0], objectstore.Bytes([]byte("short"))))
	n.send("B", 0, 3, 100)
	n.settle()
	_, err := n.order(t.Context(), func(ctx context.Context, l *leader) (Loss, error) {
		w.pass(pageAge)
		return Loss{}, l.sealDue(ctx)
	})
	require.NoError(t, err)
	require.NotEmpty(t, w.keys(pagesDir+"7d/"))
}

// Proves that a slave which is promoted with a manifest of two days ago reads its messages, although the master has
// replaced the list and deleted a page meanwhile.
func TestStaleManifest(t *testing.T) {
	w := newWorld(t)
	for _, topic := range []string{"kept", "brief", "padding"} {
		w.rules.Store(topic, day)
	}
	master := w.start(vfstest.NewHeap())
	master.send("brief", 0, 5, 100)
	master.sealAll()
	master.send("kept", 0, 20, 100)
	master.evict()
	master.sealAll()
	w.rules.Store("kept", 30*day)
	master.stop()
	m := master.Manifest().clone()
	m.Base++
	disk := master.disk.KillImage()
	require.NoError(t, vfs.ReplaceFile(disk, manifestFile, m.Encode()))

	master = master.restart()
	first := w.keys(pagesDir)[0]
	w.pass(2 * day)
	master.age("the first page is deleted", func() bool { return len(w.keys(first)) == 0 })
	master.rounds(8)
	master.stop()

	slave := w.start(disk, func(o *Options, _ *engine.Options) { o.Promotes = true })
	slave.model = master.model
	slave.requireQueue(engine.QueueName{Topic: "kept"}, 0)
	slave.send("brief", 0, 5, 100)
	slave.evict()
	slave.sealAll()
	slave.awaitLow("brief", 5)
	slave.requireQueue(engine.QueueName{Topic: "brief"}, 5)
}

// faulty is a bucket that fails the requests for some keys.
type faulty struct {
	objectstore.Bucket
	gets, deletes sync.Map // a part of a key → error
}

func (w *world) faulty() *faulty {
	f := &faulty{Bucket: w.bucket}
	w.bucket = f
	return f
}

func faultOf(faults *sync.Map, key string) error {
	for part, err := range faults.Range {
		if strings.Contains(key, part.(string)) {
			return err.(error)
		}
	}
	return nil
}

func (f *faulty) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := faultOf(&f.gets, key); err != nil {
		return nil, err
	}
	return f.Bucket.Get(ctx, key, off, n)
}

func (f *faulty) Delete(ctx context.Context, key string) error {
	if err := faultOf(&f.deletes, key); err != nil {
		return err
	}
	return f.Bucket.Delete(ctx, key)
}

// misreading is a bucket that returns zeros for the first request of each range.
type misreading struct {
	objectstore.Bucket
	requested map[itemKey]bool
}

func (m misreading) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if part := (itemKey{key, Span{Off: off, Len: n}}); !m.requested[part] {
		m.requested[part] = true
		return io.NopCloser(bytes.NewReader(make([]byte, 1<<20))), nil
	}
	return m.Bucket.Get(ctx, key, off, n)
}

// Proves that one response with wrong bytes neither makes a restore suggest an older head, nor counts as a fault.
func TestToolsReadAgain(t *testing.T) {
	w := newWorld(t)
	n := w.start(vfstest.NewHeap())
	n.send("T", 0, 20, 100)
	n.sealAll()
	n.send("T", 0, 1, 100)
	n.settle()
	n.stop()

	want := w.verify("")
	w.bucket = misreading{w.bucket, map[itemKey]bool{}}
	require.Equal(t, want, w.verify(""))
}

// Proves that a page or list which cannot be read for a while does not expire, although its keeper is deleted and its
// class is outlived.
func TestUnreadablePartStays(t *testing.T) {
	for _, dir := range []string{pagesDir, listsDir} {
		for _, fault := range []error{io.ErrUnexpectedEOF, errChecksum, objectstore.ErrNotFound} {
			t.Run(dir+fault.Error(), func(t *testing.T) {
				w := newWorld(t)
				bucket := w.faulty()
				w.rules.Store("deleted", 7*day)
				n := w.start(vfstest.NewHeap())
				n.send("raised", 0, 5, 100)
				n.send("deleted", 0, 1, 100)
				n.evict()
				n.sealAll()

				bucket.gets.Store(dir, fault)
				w.rules.Store("raised", 365*day)
				w.rules.Store("deleted", time.Duration(0))
				w.pass(8 * day)
				n.rounds(6)
				require.Positive(t, n.Stats().Failures)
				bucket.gets.Clear()
				n.restart().requireQueue(engine.QueueName{Topic: "raised"}, 0)
			})
		}
	}
}

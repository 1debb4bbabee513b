package layout

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
	"rmq/message"
)

func manifestOptions(fsys vfs.FS) *Shape {
	return &Shape{
		FS: fsys, Dir: "/s", CommitLogDir: "/s/commitlog", QueueDir: "/s/consumequeue",
		StoreManifest: StoreManifest{SegmentBytes: 64 << 10, QueueFileBytes: 4000, MaxHashSlots: 10, MaxIndexEntries: 20},
	}
}

// TestManifestRoundTrip proves that what is created is what is opened, and that no manifest is no error.
func TestManifestRoundTrip(t *testing.T) {
	h := vfstest.NewHeap()
	o := manifestOptions(h)
	m, err := OpenManifest(o)
	require.NoError(t, err)
	require.Nil(t, m)
	require.NoError(t, h.MkdirAll("/s", 0o755))
	require.NoError(t, CreateManifest(o))
	m, err = OpenManifest(o)
	require.NoError(t, err)
	require.Regexp(t, `^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`, m.StoreUUID)
	uuid := m.StoreUUID
	m.StoreUUID = ""
	require.Equal(t, &StoreManifest{FormatVersion: 1, SegmentBytes: 64 << 10, QueueFileBytes: 4000, MaxHashSlots: 10, MaxIndexEntries: 20}, m)
	require.Empty(t, h.OpenFiles())

	o.Cluster = "A" // given one later, it keeps it
	m, err = OpenManifest(o)
	require.NoError(t, err)
	require.Equal(t, uuid, m.StoreUUID)
	o.Cluster = "B"
	_, err = OpenManifest(o)
	require.ErrorContains(t, err, "cluster=A")
	require.ErrorContains(t, err, "options say B")
	o.Cluster = ""
	_, err = OpenManifest(o)
	require.NoError(t, err)
}

// TestManifestOfMisreadName proves that a store opens whose cluster an earlier release has read as Latin-1.
func TestManifestOfMisreadName(t *testing.T) {
	o := manifestOptions(vfstest.NewHeap())
	require.NoError(t, o.FS.MkdirAll("/s", 0o755))
	o.Cluster = "\u00e9\u009b\u0086\u00e7\u00be\u00a4" // the bytes of 集群
	require.NoError(t, CreateManifest(o))
	o.Cluster = "集群"
	m, err := OpenManifest(o)
	require.NoError(t, err)
	require.NotEqual(t, o.Cluster, m.Cluster, "the earlier release must open it, too")
	o.Cluster = "集"
	_, err = OpenManifest(o)
	require.Error(t, err)
}

// TestManifestMismatch proves that every size that differs is named with both values, in one error.
func TestManifestMismatch(t *testing.T) {
	h := vfstest.NewHeap()
	o := manifestOptions(h)
	require.NoError(t, h.MkdirAll("/s", 0o755))
	require.NoError(t, CreateManifest(o))
	o.SegmentBytes, o.QueueFileBytes, o.MaxHashSlots, o.MaxIndexEntries = 128<<10, 6000, 11, 21
	_, err := OpenManifest(o)
	var m *MismatchError
	require.ErrorAs(t, err, &m)
	for _, want := range []string{
		"mappedFileSizeCommitLog=65536, the options say 131072", "mappedFileSizeConsumeQueue=4000, the options say 6000",
		"maxHashSlotNum=10, the options say 11", "maxIndexNum=20, the options say 21", "/s ",
	} {
		require.ErrorContains(t, err, want)
	}
	o.SegmentBytes, o.QueueFileBytes, o.IndexDisabled = 64<<10, 4000, true
	_, err = OpenManifest(o)
	require.NoError(t, err, "index sizes do not matter without an index")
}

// TestManifestDamage proves that a newer format is refused as such, and every changed byte as damage.
func TestManifestDamage(t *testing.T) {
	h := vfstest.NewHeap()
	o := manifestOptions(h)
	require.NoError(t, h.MkdirAll("/s", 0o755))
	require.NoError(t, saveManifest(h, "/s", &StoreManifest{FormatVersion: Version + 1}))
	_, err := OpenManifest(o)
	var newer *VersionError
	require.ErrorAs(t, err, &newer)
	require.ErrorContains(t, err, fmt.Sprintf("format %d, this program knows up to %d", Version+1, Version))

	require.NoError(t, CreateManifest(o))
	whole := enginetest.ReadWhole(t, h, "/s/rmq/manifest")
	for i := range whole {
		bad := append([]byte{}, whole...)
		bad[i] ^= 0x04
		enginetest.PutFile(t, h, "/s/rmq/manifest", string(bad))
		_, err := OpenManifest(o)
		var corrupt *disk.CorruptionError
		require.ErrorAs(t, err, &corrupt, "byte %d", i)
		enginetest.PutFile(t, h, "/s/rmq/manifest", string(whole[:i]))
		_, err = OpenManifest(o)
		require.ErrorAs(t, err, &corrupt, "length %d", i)
	}
}

// TestManifestPowerCut proves that a cut at any step of replacing it leaves the old or the new one.
func TestManifestPowerCut(t *testing.T) {
	h := vfstest.NewHeap()
	o := manifestOptions(h)
	require.NoError(t, h.MkdirAll("/s", 0o755))
	require.NoError(t, CreateManifest(o))
	require.NoError(t, h.SyncFS("/"))
	f := vfstest.NewFaulty(h)
	clusters := map[string]bool{}
	look := func() {
		for seed := range uint64(20) {
			m, err := LoadManifest(h.CrashImage(seed), "/s")
			require.NoError(t, err)
			require.NotNil(t, m)
			clusters[m.Cluster] = true
		}
	}
	f.Before(func(vfstest.Call) { look() })
	o.FS, o.Cluster = f, "A"
	_, err := OpenManifest(o)
	require.NoError(t, err)
	require.Equal(t, map[string]bool{"": true, "A": true}, clusters)
	clear(clusters)
	look()
	require.Equal(t, map[string]bool{"A": true}, clusters)
}

// TestManifestFaults proves that every failing call on the way is reported and leaves a whole file.
func TestManifestFaults(t *testing.T) {
	for n := 1; ; n++ {
		h := vfstest.NewHeap()
		require.NoError(t, h.MkdirAll("/s", 0o755))
		o := manifestOptions(h)
		require.NoError(t, CreateManifest(o))
		f := vfstest.NewFaulty(h)
		hits := f.Add(vfstest.Rule{Nth: n, Err: syscall.EIO})
		o.FS, o.Cluster = f, "A"
		_, err := OpenManifest(o)
		if hits() == 0 {
			require.NoError(t, err)
			require.Greater(t, n, 4)
			return
		}
		require.ErrorIs(t, err, syscall.EIO, "call %d", n)
		_, err = LoadManifest(h, "/s")
		require.NoError(t, err, "call %d", n)
		require.Empty(t, h.OpenFiles())
	}
}

// TestRefuseForeign proves which parts of an Apache directory are refused, by name, and which are not.
func TestRefuseForeign(t *testing.T) {
	for _, c := range []struct{ file, want string }{
		{"batchconsumequeue/T/0/00000000000000000000", "batch consume queue"},
		{"consumequeue_ext/T/0/00000000000000000000", "extended consume queue"},
		{"dledger-n0/data/00000000000000000000", "DLedger"},
		{"consumequeue/CURRENT", "RocksDB"},
		{"consumequeue/MANIFEST-000004", "RocksDB"},
		{"consumequeue/000012.sst", "RocksDB"},
		{"consumequeue/%LMQ%x/0/00000000000000000000", "light queues"},
		{"consumequeue/CURRENT/0/00000000000000000000", ""},
		{"consumequeue/MANIFEST-000004/0/00000000000000000000", ""},
		{"consumequeue/000012.sst/0/00000000000000000000", ""},
		{"config/topics.json", ""},
		{"timerwheel", ""},
		{"timerlog/00000000000000000000", ""},
		{"consumequeue/T/0/00000000000000000000", ""},
		{"epochFileCheckpoint", ""},
	} {
		h := vfstest.NewHeap()
		enginetest.PutFile(t, h, "/s/"+c.file, "x")
		_, err := OpenManifest(manifestOptions(h))
		if c.want == "" {
			require.NoError(t, err, c.file)
			continue
		}
		var refused *RefusedError
		require.ErrorAs(t, err, &refused, c.file)
		require.ErrorContains(t, err, c.want)
		require.True(t, strings.HasPrefix("/s/"+c.file, refused.Path), refused.Path)
	}
	h := vfstest.NewHeap()
	require.NoError(t, h.MkdirAll("/s/consumequeue_ext/T/0", 0o755))
	require.NoError(t, h.MkdirAll("/s/batchconsumequeue", 0o755))
	_, err := OpenManifest(manifestOptions(h))
	require.NoError(t, err, "empty directories are not in use")
}

// TestLightQueueOrTopic proves that the newest record tells a light queue from a topic of the same name, and that
// without this record only a store of Apache is rejected.
func TestLightQueueOrTopic(t *testing.T) {
	const name = "%LMQ%a"
	const start = 64 << 10
	for what, c := range map[string]struct {
		topic, dispatchedTo     string
		pos                     int64
		rejectApache, rejectOwn bool
	}{
		"topic":                   {topic: name, pos: start},
		"topic that lists itself": {topic: name, dispatchedTo: name, pos: start},
		"light queue":             {topic: "T", dispatchedTo: "%LMQ%b," + name, pos: start, rejectApache: true, rejectOwn: true},
		"stale entry":             {topic: "T", pos: start, rejectApache: true},
		"expired record":          {topic: name, pos: 0, rejectApache: true},
		"entry after the log":     {topic: name, pos: 2 * start, rejectApache: true},
	} {
		t.Run(what, func(t *testing.T) {
			props := message.AppendProperty(message.Properties(nil), message.PropLiteQueue, c.dispatchedTo)
			host := netip.MustParseAddrPort("127.0.0.1:10911")
			rec, err := message.AppendRecord(nil, &message.Message{Topic: c.topic, Properties: props, BornHost: host, StoreHost: host})
			require.NoError(t, err)
			var queue []byte
			for _, e := range []format.CQEntry{format.CQFiller, {Offset: c.pos, Size: int32(len(rec))}, {}, {}} {
				queue = format.AppendCQEntry(queue, e)
			}
			h := vfstest.NewHeap()
			enginetest.PutFile(t, h, "/s/commitlog/"+format.FileName(start), string(rec))
			enginetest.PutFile(t, h, "/s/consumequeue/"+name+"/0/"+format.FileName(0), string(queue))

			o := manifestOptions(h)
			_, err = OpenManifest(o)
			require.Equal(t, c.rejectApache, err != nil, err)
			require.NoError(t, CreateManifest(o))
			_, err = OpenManifest(o)
			require.Equal(t, c.rejectOwn, err != nil, err)
			require.Empty(t, h.OpenFiles())
		})
	}
}

// TestAcquireLocks proves that each data directory has one owner, whichever root names it, that a
// refused owner keeps nothing, and that no file is left in a directory of segments.
func TestAcquireLocks(t *testing.T) {
	for name, fsys := range map[string]vfs.FS{"os": vfs.OS, "heap": vfstest.NewHeap()} {
		t.Run(name, func(t *testing.T) {
			dir := "/x"
			if name == "os" {
				dir = t.TempDir()
			}
			a, err := AcquireLocks(fsys, dir+"/a", dir+"/a/commitlog", dir+"/a/consumequeue", dir+"/a/commitlog")
			require.NoError(t, err)
			var locked *vfs.LockedError
			_, err = AcquireLocks(fsys, dir+"/a", dir+"/other")
			require.ErrorAs(t, err, &locked)
			require.Equal(t, dir+"/a/lock", locked.Path)
			_, err = AcquireLocks(fsys, dir+"/b", dir+"/a/commitlog")
			require.ErrorAs(t, err, &locked)
			require.Equal(t, dir+"/a/commitlog", locked.Path)
			require.Equal(t, os.Getpid(), locked.PID)
			_, err = AcquireLocks(fsys, dir+"/b", dir+"/b/commitlog", dir+"/a/consumequeue")
			require.ErrorAs(t, err, &locked)

			b, err := AcquireLocks(fsys, dir+"/b", dir+"/b/commitlog")
			require.NoError(t, err, "the refused attempts kept nothing")
			require.NoError(t, errors.Join(a.Close(), b.Close()))
			a, err = AcquireLocks(fsys, dir+"/b", dir+"/a/commitlog")
			require.NoError(t, err)
			require.NoError(t, a.Close())
			text := enginetest.ReadWhole(t, fsys, dir+"/a/lock")
			require.Equal(t, "lock", string(text))
			entries := enginetest.List(t, fsys, dir+"/a/commitlog")
			require.Empty(t, entries)
		})
	}
}

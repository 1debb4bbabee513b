package broker

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/ops/restore"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/health"
	"rmq/remoting/protocol"
)

// Proves that faults which take seconds to detect are reported.
func TestLastingFaults(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for name, plant := range map[string]func(*testing.T){
		"read errors":    plantReadErrors,
		"slow disk":      plantSlowDisk,
		"overdue scrub":  plantOverdueScrub,
		"lagging slave":  plantLaggingSlave,
		"dead member":    plantDeadMember,
		"slow link":      func(t *testing.T) { plantBadLink(t, health.LinkSlow) },
		"cut link":       func(t *testing.T) { plantBadLink(t, health.LinkCut) },
		"lagging bucket": plantLaggingBucket,
		"second writer":  plantSecondWriter,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plant(t)
		})
	}
}

func awaitEnd(t *testing.T, b *Broker, kind health.Kind) {
	t.Helper()
	require.Eventually(t, func() bool { return !has(b, kind) }, eventually, 50*time.Millisecond, "%s ends", kind)
}

// sendUntil sends at a low rate, whatever the responses, until done returns true.
func (p *peer) sendUntil(what string, done func() bool) {
	p.tb.Helper()
	require.Eventually(p.tb, func() bool {
		p.call(sendRequest("T", 0, strings.Repeat(".", 2000)))
		return done()
	}, eventually, 50*time.Millisecond, what)
}

func plantReadErrors(t *testing.T) {
	disk := vfstest.NewFaulty(vfs.OS)
	o := Options{FS: disk, Settings: settings(t, t.TempDir(), "scrubEnable=false")}
	b := startBroker(t, o)
	connect(t, b).send("T", 0, "stored")
	require.NoError(t, stopBroker(b)) // which empties its caches
	b = startBroker(t, o)
	p := connect(t, b)
	require.False(t, has(b, health.DiskFailing))

	disk.Add(vfstest.Rule{Op: vfs.OpRead, Match: "*/commitlog/*", Err: vfs.ErrIO})
	p.refused(pullRequest("G", "T", 0, 0, "*", 0), protocol.ResponseSystemError)
	awaitCondition(t, b, health.DiskFailing)
	disk.Clear()
	require.Equal(t, []string{"stored"}, p.consume("T", 0, 0))
	require.False(t, has(b, health.MessagesSkipped))
}

func plantSlowDisk(t *testing.T) {
	disk := vfstest.NewFaulty(vfs.OS)
	b := startBroker(t, Options{FS: disk, Settings: settings(t, t.TempDir(), "flushDiskType=SYNC_FLUSH")})
	p := connect(t, b)
	disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/00000000000000000000", Delay: 300 * time.Millisecond})
	p.sendUntil("it is slow", func() bool { return has(b, health.DiskSlow) })
	awaitNote(t, b, health.DiskSlow)
	disk.Clear()
	p.sendUntil("it is fast", func() bool { return !has(b, health.DiskSlow) })
}

func plantOverdueScrub(t *testing.T) {
	clock := new(movedClock)
	b := startBroker(t, Options{Clock: clock.now, Settings: settings(t, t.TempDir(), "scrubBytesPerSecond=1G")})
	p := connect(t, b)
	p.send("T", 0, "stored")
	p.scrub()
	require.False(t, has(b, health.ScrubOverdue))

	clock.move(4 * 24 * time.Hour)
	awaitNote(t, b, health.ScrubOverdue)
	p.scrub()
	awaitEnd(t, b, health.ScrubOverdue)
}

// faultyLink is the link of a node to its replicas. While it is on, it has the fault that leads to a kind of condition.
type faultyLink struct {
	kind health.Kind
	on   atomic.Bool
}

func (l *faultyLink) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &faultyConn{Conn: conn, link: l}, nil
}

func (l *faultyLink) causes(kind health.Kind) bool { return l.kind == kind && l.on.Load() }

type faultyConn struct {
	net.Conn
	link *faultyLink
	lost atomic.Bool
}

func (c *faultyConn) Read(b []byte) (int, error) {
	if c.link.causes(health.ReplicaBehind) {
		time.Sleep(100 * time.Millisecond)
		b = b[:min(len(b), 1000)]
	}
	return c.Conn.Read(b)
}

func (c *faultyConn) Write(b []byte) (int, error) {
	if c.link.causes(health.LinkSlow) {
		time.Sleep(300 * time.Millisecond)
	}
	// A wrong MTU loses the first large write, and so all after it.
	if c.lost.Load() || c.link.causes(health.LinkCut) && len(b) > 1400 {
		c.lost.Store(true)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func plantLaggingSlave(t *testing.T) {
	keys := nodesOf(t, "pair")
	link := &faultyLink{kind: health.ReplicaBehind}
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(keys[0], "brokerRole=ASYNC_MASTER", "haMaxGapNotInSync=16384")...)})
	startBroker(t, Options{Dial: link.dial, Settings: settings(t, t.TempDir(), keys[1]...)})
	awaitInSync(t, b, 1)

	link.on.Store(true)
	connect(t, b).sendUntil("it lags", func() bool { return has(b, health.ReplicaBehind) })
	awaitNote(t, b, health.ReplicaBehind)
	link.on.Store(false)
	awaitInSync(t, b, 1)
	awaitEnd(t, b, health.ReplicaBehind)
}

func plantDeadMember(t *testing.T) {
	var all []*conf.Settings
	for _, keys := range nodesOf(t, "raft") {
		all = append(all, settings(t, t.TempDir(), keys...))
	}
	nodes := startNodes(t, all)
	require.NoError(t, stopBroker(nodes[2]))
	awaitNote(t, nodes[0], health.ReplicaMissing)
	require.NoError(t, stopBroker(nodes[1]))
	awaitCondition(t, nodes[0], health.ReadOnly)

	for _, s := range all[1:] {
		startBroker(t, Options{Settings: s})
	}
	awaitInSync(t, nodes[0], 2)
	awaitEnd(t, nodes[0], health.ReplicaMissing)
}

func plantBadLink(t *testing.T, kind health.Kind) {
	keys := nodesOf(t, "raft")
	link := &faultyLink{kind: kind}
	b := startBroker(t, Options{Dial: link.dial, Settings: settings(t, t.TempDir(), keys[0]...)})
	for _, other := range keys[1:] {
		startBroker(t, Options{Settings: settings(t, t.TempDir(), other...)})
	}
	awaitInSync(t, b, 2)
	// Meanwhile the member measures its link while that is sound.
	labtest.Never(t, 5*time.Second, "a sound link is reported", func() bool { return has(b, kind) })

	link.on.Store(true)
	connect(t, b).sendUntil("the link is reported", func() bool { return has(b, kind) })
	awaitCondition(t, b, kind)
	link.on.Store(false)
	awaitEnd(t, b, kind)
}

func plantLaggingBucket(t *testing.T) {
	s3 := s3test.Start(t)
	clock := new(movedClock)
	o := Options{Clock: clock.now, Settings: tiered(t, s3, t.TempDir())}
	b := startBroker(t, o)
	awaitHead(t, b)
	require.False(t, has(b, health.BucketBehind))

	s3.Set(s3test.Unavailable)
	connect(t, b).send("T", 0, "not uploaded")
	require.NoError(t, stopBroker(b)) // a running broker ignores a step of its clock
	clock.move(10 * time.Minute)
	b = startBroker(t, o)
	awaitNote(t, b, health.BucketBehind)
	s3.Set(s3test.None)
	awaitEnd(t, b, health.BucketBehind)
}

func plantSecondWriter(t *testing.T) {
	s3 := s3test.Start(t)
	o := Options{Settings: tiered(t, s3, t.TempDir())}
	b := startBroker(t, o)
	connect(t, b).send("T", 0, "in both")
	awaitHead(t, b)
	require.False(t, has(b, health.BucketSecondWriter))
	require.NoError(t, stopBroker(b))

	restored := tiered(t, s3, t.TempDir())
	_, err := restore.Run(t.Context(), restore.Options{Config: restored.Get()})
	require.NoError(t, err)
	second := startBroker(t, Options{Settings: restored})
	connect(t, second).send("T", 0, "only in the copy")
	awaitHead(t, second)
	awaitNote(t, startBroker(t, o), health.BucketSecondWriter)
}

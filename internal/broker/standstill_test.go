package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/reject"
	"rmq/internal/lab/labtest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Proves that a broker whose disk answers no call takes no work and refuses sends, with the file in both answers, that this is no reason to replace
// it, and that it goes on by itself.
func TestDiskStandsStill(t *testing.T) {
	t.Parallel()
	disk := vfstest.NewGate()
	fsys := vfstest.NewFaulty(vfs.OS)
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), FS: fsys})
	t.Cleanup(disk.Open) // before the broker stops
	p := connect(t, b)
	p.send("T", 0, "before")
	require.Empty(t, b.Ready())

	fsys.Add(vfstest.Rule{Op: vfs.OpTouch, Stall: disk})
	require.Eventually(t, func() bool { return len(b.Ready()) > 0 }, eventually, 10*time.Millisecond)
	file := b.env.Conf().StorePathCommitLog
	require.Contains(t, strings.Join(b.Ready(), "\n"), file+" has not returned since")
	require.Contains(t, p.require(p.call(sendRequest("T", 0, "refused")), protocol.ResponseServiceNotAvailable), file)
	require.Empty(t, b.Alive())
	require.True(t, has(b, health.DiskStalled))

	fsys.Clear()
	disk.Open()
	require.Eventually(t, func() bool { return len(b.Ready()) == 0 }, eventually, 10*time.Millisecond)
	p.send("T", 0, "after")
}

// Proves that a member of a group whose disk stands still answers at once what it has taken, so that clients try again while another member leads.
func TestStandstillOfLeader(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	h := newHub()
	h.hold = true
	disk := vfstest.NewGate()
	fsys := vfstest.NewFaulty(vfs.OS)
	b := startBroker(t, Options{Settings: settings(t, t.TempDir()), FS: fsys, Open: h.open("1")})
	t.Cleanup(disk.Open)
	h.elect("1", "127.0.0.1:1")
	awaitRole(t, b, true)
	p := connect(t, b)
	answers := make(chan *codec.Command, 1)
	begin := b.store.Stats().Appended
	require.NoError(t, p.conn.Start(&remoting.Call{Request: sendRequest("T", 0, "taken"), Timeout: time.Minute, Done: func(c *remoting.Call) {
		if c.Err == nil {
			answers <- c.Response.Clone()
		}
	}}))
	require.Eventually(t, func() bool { return b.store.Stats().Appended > begin }, eventually, time.Millisecond)
	fsys.Add(vfstest.Rule{Op: vfs.OpTouch, Stall: disk})
	remark := p.require(<-answers, protocol.ResponseServiceNotAvailable)
	require.Contains(t, remark, reject.UnknownOutcome)
	require.Contains(t, remark, "has not returned since")
	b.store.Backend.(*fifth).acked.Advance(1 << 60) // a broker that stops waits for its last records
}

// Proves that a master reports a disk that hangs while it saves the arrival of a slave.
func TestHealthWhileEpochFileHangs(t *testing.T) {
	t.Parallel()
	disk := vfstest.NewGate()
	fsys := vfstest.NewFaulty(vfs.OS)
	keys := nodesOf(t, "pair")
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), keys[0]...), FS: fsys})
	defer disk.Open()
	fsys.Add(vfstest.Rule{Op: vfs.OpWrite, Match: "*/epochs*", Stall: disk})
	startBroker(t, Options{Settings: settings(t, t.TempDir(), keys[1]...)})

	until(t, "the save hangs", func() bool { return b.store.Standstill() != nil })
	awaitCondition(t, b, health.DiskStalled)
	p := connect(t, b)
	p.ask(request(codec.RequestGetBrokerRuntimeInfo), nil)
	p.refused(sendRequest("broker-a", 0, "rejected"), protocol.ResponseServiceNotAvailable)
}

package broker

import (
	"path"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
	"rmq/message"
	"rmq/replication"
)

// Proves that a slave which is promoted while its disk has not synced the end of its log yet gives out no timed message and no
// committed one a second time: it begins to deliver once it shows what its master had delivered there.
func TestPromotedBeforeSync(t *testing.T) {
	t.Parallel()
	dir, ha := t.TempDir(), strconv.Itoa(ports(t))
	master := startBroker(t, Options{Settings: settings(t, path.Join(dir, "m"), "brokerRole=ASYNC_MASTER", "flushDiskType=SYNC_FLUSH", "haListenPort="+ha)})
	disk, gate := vfstest.NewFaulty(vfs.OS), vfstest.NewGate()
	defer gate.Open()
	slave := startBroker(t, Options{FS: disk, Settings: settings(t, path.Join(dir, "s"), "brokerRole=SLAVE", "brokerId=1", "flushDiskType=SYNC_FLUSH", "haMasterAddress=127.0.0.1:"+ha)})
	m, s := connect(t, master), connect(t, slave)
	m.send("T", 1, "timed", "TIMER_DELAY_MS", "3000")
	require.Eventually(t, func() bool { return slave.node.Store.Stats().Flushed == master.node.Store.Max() }, eventually, time.Millisecond)

	for _, dir := range []string{"prepared", "commitlog"} { // where segments are made, and where they are
		disk.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Stall: gate})
	}
	sent := m.call(half("T", "paid"))
	m.call(ended(t, sent, message.FlagCommit))
	require.Equal(t, "paid", string(m.await("T", 0, 0).Body))
	require.Equal(t, "timed", string(m.await("T", 1, 0).Body))
	require.Eventually(t, func() bool { return slave.node.Store.Stats().Written == master.node.Store.Max() }, eventually, time.Millisecond)
	require.NoError(t, stopBroker(master))
	_, err := slave.node.Store.(replication.Promoter).Promote(t.Context(), true)
	require.NoError(t, err)
	awaitRole(t, slave, true)
	end := slave.node.Store.Stats().Appended
	require.Greater(t, end, slave.node.Store.Max())
	labtest.Never(t, 500*time.Millisecond, "something is delivered", func() bool { return slave.node.Store.Stats().Appended > end })

	gate.Open()
	require.Eventually(t, func() bool { return slave.node.Store.Max() >= end && slave.node.Standstill() == nil }, eventually, time.Millisecond)
	s.call(ended(t, sent, message.FlagCommit)) // its producer has not got the answer, or is asked
	s.send("T", 1, "later", "TIMER_DELAY_MS", "100")
	require.Equal(t, "later", string(s.await("T", 1, 1).Body))
	_, paid, _ := slave.node.Store.QueueRange("T", 0)
	require.EqualValues(t, 1, paid)
}

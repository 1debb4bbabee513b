package broker

import (
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs/vfstest"
	"rmq/remoting/protocol"
)

// Proves that a power cut takes no acknowledged message unless the user has asked for async flush.
func TestDefaultFlushOutlivesPowerCut(t *testing.T) {
	const sent = 40
	left := func(keys ...string) int64 {
		disk := vfstest.NewHeap()
		p := connect(t, startBroker(t, Options{FS: disk, Settings: settings(t, "/store", keys...)}))
		for range sent {
			p.send("T", 0, "x")
		}
		after := startBroker(t, Options{FS: disk.CrashImage(0), Rebooted: true, Settings: settings(t, "/store")})
		_, end, _ := after.store.QueueRange("T", 0)
		return end
	}
	require.EqualValues(t, sent, left())
	require.Less(t, left("flushDiskType=ASYNC_FLUSH", "flushIntervalCommitLog=3600000"), int64(sent))
}

// followAsApache attaches a slave that speaks Apache's protocol and confirms every frame.
func followAsApache(t *testing.T, b *Broker) {
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", "127.0.0.1:"+strconv.Itoa(b.Config().HAListenPort))
	require.NoError(t, err)
	done := make(chan struct{})
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		<-done
	})
	go func() {
		defer close(done)
		var frame struct {
			Pos  int64
			Size int32
		}
		for binary.Write(conn, binary.BigEndian, frame.Pos+int64(frame.Size)) == nil && binary.Read(conn, binary.BigEndian, &frame) == nil {
			if _, err := io.CopyN(io.Discard, conn, int64(frame.Size)); err != nil {
				return
			}
		}
	}()
	require.Eventually(t, func() bool {
		peers := b.Replication().Peers
		return len(peers) == 1 && peers[0].InSync
	}, eventually, tick)
}

// Proves that an Apache slave is a copy for a SYNC_MASTER, unless the user has asked for two disks.
func TestApacheSlaveCounts(t *testing.T) {
	for key, want := range map[string]protocol.ResponseCode{
		"brokerId=0":                protocol.ResponseSuccess,
		"flushDiskType=ASYNC_FLUSH": protocol.ResponseSuccess,
		"flushDiskType=SYNC_FLUSH":  protocol.ResponseSlaveNotAvailable,
	} {
		t.Run(key, func(t *testing.T) {
			b, p := startSmall(t, "brokerRole=SYNC_MASTER", "haStockPeers=127.0.0.1", "haSendHeartbeatInterval=20", key)
			followAsApache(t, b)
			p.require(p.call(sendRequest("T", 0, "x")), want)
		})
	}
}

package broker

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// holdTopics holds back what is written of the table of topics, as a slow disk does, until the function is called.
func holdTopics(t *testing.T, b *Broker) (release func()) {
	b.meta.Topics.Saver.Mu.Lock()
	release = sync.OnceFunc(b.meta.Topics.Saver.Mu.Unlock)
	t.Cleanup(release)
	return release
}

// Messages to many new topics that come together wait for the disk twice, not once each.
func TestNewTopicsShareWrites(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	p := connect(t, b)
	written := func() int64 {
		_, high, _ := b.store.QueueRange(message.TopicTables, 0)
		return high
	}
	release := holdTopics(t, b)
	const topics = 500
	var answered sync.WaitGroup
	for i := range topics {
		answered.Add(1)
		require.NoError(t, p.conn.Start(&remoting.Call{Request: sendRequest(fmt.Sprint("T", i), 0, "x"), Timeout: time.Minute, Done: func(c *remoting.Call) {
			defer answered.Done()
			if c.Err != nil || c.Response.Code != 0 {
				t.Errorf("topic %d: %v", i, c.Err)
			}
		}}))
	}
	p.conn.Flush()
	require.Eventually(t, func() bool { // the first is being created, the others wait
		waiting := 0
		b.mux.Conns.Range(func(k, _ any) bool {
			cs := b.produce.Conns.Of(k.(*rpc.Conn))
			cs.Mu.Lock()
			defer cs.Mu.Unlock()
			waiting = len(cs.Parked)
			return true
		})
		return b.meta.Topics.Get("T0") != nil && waiting+b.meta.Topics.Len() >= topics
	}, eventually, tick)
	before := written()
	release()
	answered.Wait()
	p.dispatched()
	require.Positive(t, written()-before)
	require.LessOrEqual(t, written()-before, int64(10))
	require.NotNil(t, b.meta.Topics.Get("T499"))
}

// Messages that wait for their topics take no more memory than messages may that wait to be stored.
func TestParkedSendsAreBounded(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "memoryLimit=128M")})
	p := connect(t, b)
	release := holdTopics(t, b)
	const size = 1 << 20
	n := int(b.produce.MaxSendBytes/size) * 3
	body := strings.Repeat("x", size)
	var busy, stored atomic.Int64
	var answered sync.WaitGroup
	for range n {
		answered.Add(1)
		call := &remoting.Call{Request: sendRequest("New", 0, body), Timeout: time.Minute, Done: func(c *remoting.Call) {
			defer answered.Done()
			switch {
			case c.Err == nil && c.Response.Code == int32(protocol.ResponseSuccess):
				stored.Add(1)
			case c.Err == nil && c.Response.Code == int32(protocol.ResponseSystemBusy) && strings.Contains(string(c.Response.Remark), "memoryLimit"):
				busy.Add(1)
			default:
				t.Errorf("%v %v", c.Err, c.Response)
			}
		}}
		require.Eventually(t, func() bool { return p.conn.Start(call) == nil }, eventually, tick) // busy while much is unsent
	}
	p.conn.Flush()
	require.Eventually(t, func() bool { return busy.Load() >= int64(n)/2 }, eventually, tick)
	require.LessOrEqual(t, b.produce.SendBytes.Load(), b.produce.MaxSendBytes+size)
	release()
	answered.Wait()
	require.Positive(t, stored.Load())
	require.EqualValues(t, n, stored.Load()+busy.Load())
	require.Eventually(t, func() bool { return b.produce.SendBytes.Load() == 0 }, eventually, tick)
}

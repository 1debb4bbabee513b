package broker

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/core/msgstore"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Proves that no table moves to another queue, where the log of an earlier release has another one.
func TestQueuesOfTables(t *testing.T) {
	released := strings.Fields(`topics subscriptionGroup consumerOffset delayOffset timerProgress queueLocks users sharedConfig
		popState messageRequestMode liteSubscriptions deletedTopics`)
	specs := blank().tables.Specs()
	for queue, name := range released {
		require.Equal(t, name, specs[queue].Name)
		require.EqualValues(t, queue, specs[queue].Queue)
	}
}

// opaque is a wrapper that has the methods of [msgstore.Backend] and no others.
type opaque struct{ msgstore.Backend }

// Proves that a wrapper of the store loses no ability, such as the flush that a confirmed change needs to survive a
// power cut.
func TestWrappedStore(t *testing.T) {
	open := func(ctx context.Context, o engine.Options, events replication.Events) (msgstore.Backend, error) {
		s, err := engine.Open(ctx, o)
		if err != nil {
			return nil, err
		}
		return opaque{replication.NewPlain(s, events)}, nil
	}
	keys := settings(t, "/store", "flushDiskType=ASYNC_FLUSH", "flushIntervalCommitLog=3600000", "flushCommitLogThoroughInterval=3600000")
	b := startBroker(t, Options{Open: open, FS: vfstest.NewHeap(), Settings: keys})
	require.IsType(t, opaque{}, b.store.Backend)

	p := connect(t, b)
	p.send("T", 0, "a")
	p.dispatched()
	sent := b.store.Max()
	p.require(p.call(topicRequest("Confirmed")), protocol.ResponseSuccess)
	require.Greater(t, b.store.Stats().Flushed, sent)
}

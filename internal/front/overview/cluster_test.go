package overview

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/replication"
)

// Proves what clusterList calls a broker: by what it says of itself, and one that says nothing by its number.
func TestRole(t *testing.T) {
	for _, c := range []struct {
		id         int64
		mode, role string
		want       string
	}{
		{0, "", "", "master"},
		{1, "", "", "slave"},
		{0, "none", "leader", "master"},
		{0, "async", "leader", "master"},
		{0, "sync", "read-only", "read-only"},
		{2, "async", "follower", "slave"},
		{0, "async", "follower", "slave"}, // another was promoted in its place
		{0, "raft", "leader", "leader"},
		{1, "raft", "follower", "follower"},
		{1, "raft", "read-only", "read-only"},
	} {
		info := map[string]string{"replicationMode": c.mode, "replicationRole": c.role, "replicationEpoch": "7"}
		mode, role, st := Role(Node{ID: c.id}, info)
		require.Equal(t, []string{c.mode, c.want}, []string{mode, role}, "%+v", c)
		if c.mode != "" {
			require.EqualValues(t, 7, st.Epoch)
		} else {
			require.Equal(t, replication.Status{}, st)
		}
	}
}

// What a broker tells becomes a row of clusterList, whatever it leaves out.
func TestBrokerRow(t *testing.T) {
	var r Broker
	r.Fill(map[string]string{
		"putTps": "1.5 2.5 3.5", "getTransferedTps": " 7.25 1 2", "sendThreadPoolQueueSize": "4", "sendThreadPoolQueueHeadWaitTimeMills": "5",
		"earliestMessageTimeStamp": "1000", "commitLogDiskRatio": "0.25", "brokerActive": "true", "timerCongestNum": "25000",
	}, time.UnixMilli(1000+5_400_000))
	require.Equal(t, "1.50(4,5ms)", r.In)
	require.Equal(t, "7.25(0,0ms|0,0ms)", r.Out)
	require.Equal(t, "0-0(2.5w, 0.0, 0.0)", r.Timer)
	require.Equal(t, 1.5, r.Hours)
	var none Broker
	none.Fill(map[string]string{"earliestMessageTimeStamp": "-1"}, time.Now())
	require.Zero(t, none.Hours, "an empty store has no oldest message")
}

// Each calls for every number once, keeps the order of errors, and a panic costs only its own call.
func TestEach(t *testing.T) {
	var calls [200]int
	err := Each(t.Context(), len(calls), func(_ context.Context, i int) error {
		calls[i]++
		switch i {
		case 3:
			panic("a bug of ours")
		case 150:
			return errors.New("no answer")
		}
		return nil
	})
	require.EqualError(t, err, "BUG: a bug of ours\nno answer")
	for i, n := range calls {
		require.Equal(t, 1, n, i)
	}
}

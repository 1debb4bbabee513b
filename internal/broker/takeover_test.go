package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/replication"
	"rmq/replication/modes"
)

var takeoverMode = sync.OnceValue(func() replication.Mode {
	m := modes.Mode{Name: "takeover", Nodes: 2, TakesOver: true, AsyncClass: "D2", SyncClass: "D1+lag"}
	replication.Register(m, func(context.Context, replication.Node) (replication.Log, error) {
		return nil, errors.New("the hub opens it")
	})
	return replication.Mode(modes.Place(m.Name))
})

// Proves that a mode can fail over without consensus: its followers forward and share settings, and its new leader moves
// consumers back that are ahead of its log.
func TestFailoverWithoutConsensus(t *testing.T) {
	h := newHub()
	h.mode = takeoverMode()
	var nodes [2]*Broker
	for i := range nodes {
		id := fmt.Sprint("n", i)
		nodes[i], _ = startFifth(t, h, id, "replicationMode=takeover", "dLegerPeers=n0-127.0.0.1:1;n1-127.0.0.1:2", "dLegerSelfId="+id)
	}
	h.electMember(t, nodes[0], 0, nodes[1])
	p := connect(t, nodes[1])
	p.send("T", 0, "forwarded")
	p.change("fileReservedTime=36\n")
	require.Equal(t, 36*time.Hour, nodes[0].env.Conf().FileReservedTime)
	first := connect(t, nodes[0])
	first.dispatched()
	require.Equal(t, []string{"forwarded"}, first.pull("G", "T", 0, 0, "*", 0).bodies())

	h.electMember(t, nodes[1], 1, nodes[0])
	p.send("T", 0, "takes the offset of a lost message")
	p.dispatched()
	require.Equal(t, int64(1), p.pull("G", "T", 0, 2, "*", 0).header.NextBeginOffset)
}

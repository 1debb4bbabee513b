package broker

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/reject"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a broker which stops refuses what is new with nothing stored, in a code upon which stock clients try another broker, and that it
// does so for as long as answers are owed: who gets one may send at once.
func TestStopRefuses(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "stored")
	b.produce.Sending.Add(1) // an answer that is late
	ctx, cancel := context.WithTimeout(t.Context(), 4*endingQuiet)
	defer cancel()
	b.part(ctx)
	require.Error(t, ctx.Err(), "it did not wait for the answer")
	b.produce.Sending.Add(-1)
	for _, req := range []*codec.Command{sendRequest("T", 0, "late"), pullRequest("G", "T", 0, 0, "*", 0), topicRequest("U")} {
		remark := connect(t, b).refused(req, protocol.ResponseServiceNotAvailable) // a client leaves the connection then
		require.Contains(t, remark, "nothing was stored")
		require.NotContains(t, remark, reject.UnknownOutcome)
	}
	p.dispatched()
	_, high, _ := b.store.QueueRange("T", 0)
	require.EqualValues(t, 1, high)
	require.Nil(t, b.meta.Topics.Get("U"))
}

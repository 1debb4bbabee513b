package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that a group at its limit gets no new messages and a refusal that names the key, that it still gets those which come again, and
// that it goes on after an acknowledgement. Other groups are not affected.
func TestPopLimit(t *testing.T) {
	b, p := startSmall(t, "maxUnackedMessagesPerGroup=2")
	for i := range 3 {
		p.send("t", i%2, fmt.Sprint(i))
	}
	p.dispatched()
	got := p.pop(popRequest("g", "t", time.Hour, 0, "maxMsgNums=2"))
	require.Len(t, got, 2)
	b.receive.Pops.CountOpen()
	resp := p.call(popRequest("g", "t", time.Hour, 0))
	require.EqualValues(t, protocol.ResponsePollingFull, resp.Code)
	require.Contains(t, string(resp.Remark), "has 2 unacknowledged messages, the limit is 2 (maxUnackedMessagesPerGroup)")
	require.Len(t, p.pop(popRequest("other", "t", time.Hour, 0)), 3)

	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", got[0], 0))
	again := p.pop(popRequest("g", "t", time.Hour, 0))
	require.Len(t, again, 1)
	require.Equal(t, got[0].body, again[0].body)

	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", again[0]))
	b.receive.Pops.CountOpen()
	require.Len(t, p.pop(popRequest("g", "t", time.Hour, 0)), 1)
}

// Proves that the offset of a group follows its acknowledgements at its next pop, also a pop without messages. A crash leaves the offset
// older, because it is saved only now and then.
func TestPopRestoresOffset(t *testing.T) {
	b, p := startSmall(t)
	p.send("t", 0, "a")
	p.dispatched()
	got := p.pop(popRequest("g", "t", time.Hour, 0))
	require.Len(t, got, 1)
	require.Equal(t, protocol.ResponseSuccess, p.ack("g", "t", got[0]))
	b.clients.Offsets.Commit([]byte("g"), []byte("t"), 0, 0)
	require.Empty(t, p.pop(popRequest("g", "t", time.Hour, 0)))
	offset, _ := b.clients.Offsets.Query([]byte("g"), []byte("t"), 0)
	require.EqualValues(t, 1, offset)
}

// Proves that a new leader which still reads the log of its predecessor has clients ask again, and changes nothing meanwhile.
func TestPopBeforeTablesAreRead(t *testing.T) {
	b, p := startSmall(t)
	p.send("t", 0, "a")
	p.send("t", 0, "b")
	p.dispatched()
	got := p.pop(popRequest("g", "t", time.Hour, 0, "maxMsgNums=1"))
	require.Len(t, got, 1)
	b.lead.Serve()
	require.EqualValues(t, protocol.ResponseServiceNotAvailable, p.call(popRequest("g", "t", time.Hour, 0)).Code)
	require.Equal(t, protocol.ResponseServiceNotAvailable, p.ack("g", "t", got[0]))
	b.lead.Write()
	require.Len(t, p.pop(popRequest("g", "t", time.Hour, 0)), 1, "the pop that was refused has taken it")
	require.Equal(t, protocol.ResponseSuccess, p.hide("g", "t", got[0], 0))
}

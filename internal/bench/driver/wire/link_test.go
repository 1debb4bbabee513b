package wire

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// lateServer is a driver whose server responds to each send only after its timeout, when the slot has its next message.
type lateServer struct {
	*session
	*sender
	late []byte
}

func (*lateServer) Name() string { return "late" }

func (d *lateServer) Open(context.Context, harness.Config) (harness.Session, error) { return d, nil }

func (d *lateServer) Close() error { return d.closeClients() }

func (d *lateServer) Sender(ops []*harness.Op) (_ harness.Sender, err error) {
	d.sender, err = d.newSender(context.Background(), ops, shape{lanes: 1, batch: 1})
	return d, err
}

func (d *lateServer) Send(ops []*harness.Op) {
	d.sender.Send(ops)
	_, _ = d.links[0].Received(d.late)
	d.late = codec.AppendSendResponse(nil, d.slots[0].opaque, protocol.JSON, protocol.ResponseSuccess, "", &codec.SendResponse{})
	d.expire(time.Now().Add(sendTimeout))
}

// Proves that a send times out, and that its late response does not acknowledge another message.
func TestLateResponse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	d := &lateServer{session: &session{cluster: &loaded{brokers: []string{l.Addr().String()}}}}
	cell := results.Cell{Driver: "null-server", Topics: 1, Queues: 1, SizeBytes: 64, Producers: 1, Window: 1}
	task := harness.Task{
		Workload: harness.Workload{Cell: cell, Duration: 100 * time.Millisecond, Grace: time.Minute, OpenWindow: 1},
		Part:     results.PartOpen, RatePerS: 100,
	}
	out, err := task.Run(t.Context(), d, t.TempDir(), harness.Hooks{})
	require.NoError(t, err)
	require.EqualValues(t, 10, out.Result.Counts.FailedTotal())
	require.Positive(t, out.Result.Counts.Failed[remoting.ErrTimeout.Error()])
}

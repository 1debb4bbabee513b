package client

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that sends repeat at a quota that never lets them through, until the context of Send or Close ends.
func TestContextEndsWaitForQuota(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, 1, "broker-a").createTopic("T", 1)
	p := newProducer(t, c.client())
	rejected := make(chan struct{}, 1000)
	c.broker("broker-a").setIntercept(func(req *codec.Command) *codec.Command {
		if codec.RequestCode(req.Code) != codec.RequestSendMessageV2 {
			return nil
		}
		rejected <- struct{}{}
		return refuse(req, protocol.ResponseFlowControl, "the topic T exceeds its quota of quota.send.messages=1 a second")
	})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 2)
	require.NoError(t, p.SendAsync(ctx, text("T", "async"), func(_ *SendResult, err error) { ended <- err }))
	go func() {
		_, err := p.Send(ctx, text("T", "sync"))
		ended <- err
	}()
	for range 4 {
		receive(t, rejected)
	}
	require.Empty(t, ended)

	cancel()
	require.ErrorIs(t, receive(t, ended), context.Canceled)
	require.NoError(t, p.Close(ctx))
	require.ErrorIs(t, receive(t, ended), ErrClosed)
	require.Zero(t, p.c.room.bytes.Load())
}

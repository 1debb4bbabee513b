package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// freeze makes b ignore all requests.
func (b *fakeBroker) freeze() {
	b.setIntercept(func(*codec.Command) *codec.Command { return &codec.Command{Code: never} })
}

// Proves that a consumer starts without waiting for each queue of a silent broker, and takes those once it responds.
func TestStartBesideSilentBroker(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, 1, "broker-a", "broker-b").createTopic("T", 4)
	prod := newProducer(t, c.client())
	want := sendAll(t, prod, "T", 0, 8)
	require.NoError(t, prod.Close(t.Context()))
	a := c.broker("broker-a")
	a.freeze()
	s := newSink(nil)
	startConsumer(t, c.client(func(o *Options) { o.Timeout = 3 * time.Second }), "T", Expression{}, s.handle)
	s.wait(t, 4)
	require.Zero(t, a.count(codec.RequestQueryConsumerOffset))
	a.setIntercept(nil)
	require.Equal(t, want, sorted(s.wait(t, 8)))
}

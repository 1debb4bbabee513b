package kafka

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/measure/results"
)

// Proves that a modest producer does not take the linger of the bulk job. A client connects only when it sends.
func TestUnbatched(t *testing.T) {
	k := &client{cell: results.Cell{}.With(map[string]string{peer.FactorLinger: "5ms"}), seeds: []string{"127.0.0.1:0"}}
	linger := func(connect func(context.Context) (peer.Producer, error)) any {
		p, err := connect(t.Context())
		require.NoError(t, err)
		defer p.Close()
		return p.(*producer).c.OptValue(kgo.ProducerLinger)
	}
	require.Equal(t, 5*time.Millisecond, linger(k.Producer))
	require.Equal(t, time.Duration(0), linger(peer.Batching(k).Unbatched))
}

package proxy

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// Proves that a batch that is worth 20 s of its topic's quota is delayed, and succeeds within its deadline.
func TestBatchAboveQuota(t *testing.T) {
	t.Parallel()
	r := newPlace(t).start(t)
	topic := protocol.NewTopicConfig("t", 1)
	topic.Attributes = map[string]string{"quota.send.messages": "1"}
	require.NoError(t, r.b.Metadata().Topics.Put(t.Context(), topic))
	req := &v2.SendMessageRequest{}
	for i := range 20 {
		req.Messages = append(req.Messages, note("t", strconv.Itoa(i), "a"))
	}

	u := r.user(t, "p1")
	began := time.Now()
	ctx, cancel := context.WithTimeout(u.ctx, 4500*time.Millisecond)
	defer cancel()
	resp, err := u.SendMessage(ctx, req)
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code)
	require.Greater(t, time.Since(began), time.Second)
}

package failover

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/bench"
	"rmq/client"
	"rmq/internal/run"
	"rmq/remoting/protocol"
	"rmq/results"
)

// Proves that what a client leaves unknown is told from what has failed: an answer that did not come, and each status of a
// message that is stored with less than was promised.
func TestUnknownOutcomes(t *testing.T) {
	answers := map[error]string{
		nil:                         "acked",
		errors.New("no such topic"): "failed",
		&client.UnknownOutcomeError{Op: "send", Err: context.DeadlineExceeded}:                                                                       "unknown",
		&client.UnknownOutcomeError{Op: "send", Err: &protocol.RemoteError{Code: protocol.ResponseFlushDiskTimeout}}:                                 "unknown",
		&client.UnknownOutcomeError{Op: "send", Err: &protocol.RemoteError{Code: protocol.ResponseFlushSlaveTimeout}}:                                "unknown",
		errors.Join(context.Canceled, &client.UnknownOutcomeError{Op: "send", Err: &protocol.RemoteError{Code: protocol.ResponseSlaveNotAvailable}}): "unknown",
		javaError("SLAVE_NOT_AVAILABLE"): "unknown",
		javaError("FLUSH_SLAVE_TIMEOUT"): "unknown",
		javaError("MQBrokerException"):   "failed",
	}
	for err, want := range answers {
		s := answeredWith(t, []error{err})
		r := results.AnalyseFailover("x", s.Samples(0, time.Millisecond), time.Millisecond, int64(time.Second))
		counts := map[string]int64{"acked": r.Acked, "failed": r.Failed, "unknown": r.Unknown}
		require.EqualValues(t, 1, counts[want], "%v", err)
		require.EqualValues(t, 1, r.Acked+r.Failed+r.Unknown+r.Unfinished)
	}
}

// scripted is a client that responds at once, and ends the load after its last response.
type scripted struct {
	responses []error
	load      *run.Group
}

func (c *scripted) Close() error { return nil }

func (c *scripted) Send(_ string, _ int32, _ []byte, done func(error)) {
	done(c.responses[0])
	if c.responses = c.responses[1:]; len(c.responses) == 0 {
		c.load.Cancel()
	}
}

// answeredWith returns a stream of run 7 that began at time 0, with a message each millisecond for each response.
func answeredWith(t *testing.T, responses []error) *stream {
	c := &scripted{responses, run.New(t.Context(), "load")}
	now := -int64(time.Millisecond)
	clock := func() int64 {
		now += int64(time.Millisecond)
		return now
	}
	s := &stream{Client: c, RunID: 7, Rate: 1000, Window: 1, Size: bench.HeaderBytes, Topics: []string{"T"}, Queues: 1, Clock: clock}
	s.Begin(c.load)
	require.NoError(t, c.load.Wait())
	return s
}

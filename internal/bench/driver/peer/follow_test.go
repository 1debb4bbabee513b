package peer_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

// slowJoiner is a system whose consumers join one by one, each after a call of Joined. They receive nothing.
type slowJoiner struct {
	*system
	*client
	fault  error // of every consumer
	admit  chan struct{}
	joined atomic.Int64
}

func (s *slowJoiner) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	return s, nil
}

func (s *slowJoiner) Follow(ctx context.Context, _, _, _ string, _ map[string][]int32, _ func([]byte)) error {
	if s.fault != nil {
		return s.fault
	}
	select {
	case <-s.admit:
		s.joined.Add(1)
	case <-ctx.Done():
	}
	<-ctx.Done()
	return nil
}

func (s *slowJoiner) Joined(_ context.Context, n int) error {
	if int(s.joined.Load()) == n {
		return nil
	}
	select {
	case s.admit <- struct{}{}:
	default:
	}
	return errors.New("not yet")
}

// Proves that a load gets its sender only once all consumers of all groups have joined, and gets the error of one that cannot.
func TestLoadWaitsForConsumers(t *testing.T) {
	for _, fault := range []error{nil, errors.New("group not found")} {
		s := &slowJoiner{system: &system{}, client: &client{}, fault: fault, admit: make(chan struct{})}
		d := peer.New(s, t.TempDir())
		cell := results.Cell{Repl: "none", Queues: 4, Consumers: 3}
		session, err := d.Open(t.Context(), harness.Config{
			Cell:          cell.With(map[string]string{harness.FactorGroups: "2"}),
			Dir:           t.TempDir(),
			Topics:        []string{"T"},
			GroupConsumer: func(int) func([]byte) { return nil },
		})
		require.NoError(t, err)

		_, err = session.Sender(nil)
		require.ErrorIs(t, err, fault)
		if fault == nil {
			require.EqualValues(t, 6, s.joined.Load())
		}
		require.NoError(t, errors.Join(session.Close(), d.Close()))
	}
}

// unanswering is a system that never responds to a send. Its consumers get the bodies of a channel.
type unanswering struct {
	*system
	*client
	bodies chan []byte
}

func (s *unanswering) Connect(context.Context, string, string, results.Cell) (peer.Client, error) {
	return s, nil
}

func (s *unanswering) Producer(context.Context) (peer.Producer, error) { return s, nil }

func (*unanswering) Send(*peer.Message) {}

func (s *unanswering) Follow(ctx context.Context, _, _, _ string, _ map[string][]int32, take func([]byte)) error {
	for {
		select {
		case body := <-s.bodies:
			take(body)
		case <-ctx.Done():
			return nil
		}
	}
}

// Proves that consumers have not caught up while they lack the message of a send in flight. Otherwise such a message
// would count in place of an acknowledged one, which the audit would then miss.
func TestConsumersAwaitSendsInFlight(t *testing.T) {
	s := &unanswering{system: &system{}, client: &client{}, bodies: make(chan []byte)}
	d := peer.New(s, t.TempDir())
	session, err := d.Open(t.Context(), harness.Config{
		Cell:          results.Cell{Repl: "none", Queues: 1, Producers: 1, Consumers: 1},
		Dir:           t.TempDir(),
		Topics:        []string{"T"},
		GroupConsumer: func(int) func([]byte) { return func([]byte) {} },
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(session.Close(), d.Close())) })
	ops := []*harness.Op{{Slot: 0}, {Slot: 1}}
	sender, err := session.Sender(ops)
	require.NoError(t, err)
	sender.Send(ops)

	s.bodies <- nil
	brief, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, session.Sync(brief), context.DeadlineExceeded)

	s.bodies <- nil
	require.NoError(t, session.Sync(t.Context()))
}

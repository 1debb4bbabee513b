package migration

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
)

// CommitOpen commits the open transaction of the scenario when the broker checks it.
func CommitOpen(t *testing.T, namesrv, addr string) {
	t.Helper()
	s := connect(t, namesrv, addr)
	s.create("Other")
	s.commitOpen("Other")
}

// commitOpen first sends a message to topic, which connects its producer.
func (s *session) commitOpen(topic string) {
	p := s.producer(client.Commit)
	s.sendAll(p, topic, "after the move")
	s.await("Payments", 2)
	require.NoError(s.t, p.Close(s.t.Context()))
}

// Check finds the scenario at the master of broker-a, which is a [Node], and finishes its work. Orders before the
// offset first may have expired.
func (e *Expected) Check(t *testing.T, namesrv, addr string, first int64) {
	t.Helper()
	s := connect(t, namesrv, addr)
	s.commitOpen("Again")

	if e.Five {
		var jobs, steps []string
		for _, m := range s.pop("Jobs", len(e.Unfinished), time.Minute) {
			require.Equal(t, "Jobs", m.Topic)
			require.Equal(t, string(m.Body) != "new", m.ReconsumeTimes > 0, "the deliveries of %s count", m.Body)
			jobs = append(jobs, string(m.Body))
			s.ack(m)
		}
		require.ElementsMatch(t, e.Unfinished, jobs)
		for range 3 {
			m := s.pop("Steps", 1, time.Minute)[0]
			steps = append(steps, string(m.Body))
			s.ack(m)
		}
		require.Equal(t, []string{"2", "3", "4"}, steps)
	}
	e.CheckFinished(t, namesrv, addr, first)
}

// CheckFinished proves, after Check, that each message of the scenario is there once and that no work is left.
func (e *Expected) CheckFinished(t *testing.T, namesrv, addr string, first int64) {
	t.Helper()
	s := connect(t, namesrv, addr)
	group, err := s.c.Admin().Group(t.Context(), addr, "Readers")
	require.NoError(t, err)
	require.EqualValues(t, 7, group.RetryMaxTimes)
	committed, err := s.c.CommittedOffset(t.Context(), "Readers", queueOf("Orders"))
	require.NoError(t, err)
	require.EqualValues(t, 38, committed)
	next, err := s.c.MaxOffset(t.Context(), queueOf("Early"))
	require.NoError(t, err)
	require.EqualValues(t, 3, next)

	orders := s.messages("Orders")
	require.Len(t, orders, len(e.Orders[first:]))
	for i, want := range e.Orders[first:] {
		got := storedOf(orders[i])
		got.Pos = want.Pos
		require.Equal(t, want, got)
	}
	found, err := s.c.Admin().MessagesByKey(t.Context(), "Orders", "order-41", 8, time.UnixMilli(0), time.Now().Add(ahead))
	require.NoError(t, err)
	require.Len(t, found, 1)

	require.Equal(t, []string{"new", "after the move"}, s.await("Again", 2))
	require.ElementsMatch(t, []string{"committed", "open"}, s.await("Payments", 2))
	require.Equal(t, []string{"delivered", "pending"}, s.await("Delayed", 2))
	topics, err := s.c.Admin().TopicConfigs(t.Context(), addr)
	require.NoError(t, err)
	require.NotContains(t, topics.TopicConfigTable, "Gone")
	if e.Five {
		require.Equal(t, []string{"delivered", "pending"}, s.await("Timed", 2))
		require.Empty(t, slices.Concat(s.popNow("Jobs", 32, time.Minute), s.popNow("Steps", 32, time.Minute)))
	}
}

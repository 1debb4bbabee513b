package failover

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/lab/ledger"
	"rmq/internal/run"
	"rmq/results"
)

// message records the times of one message.
type message struct {
	sent, done atomic.Int64 // ns of the run's clock; 0: not yet
	state      atomic.Uint32
}

// States of a message.
const (
	unanswered = iota
	acked
	failed
	unknown // it may be stored
)

// unknownOutcome reports whether err leaves the fate of a message open after all retries of the client.
func unknownOutcome(err error) bool {
	return errors.As(err, new(*client.UnknownOutcomeError)) || errors.Is(err, errStatus)
}

// errStatus is wrapped in the error of a message that a client reports as stored, but less safely than promised.
var errStatus = errors.New("stored, and its safety is unknown")

// chunkMessages is the unit by which stream.chunks grows. A chunk never moves, so a *message stays valid.
const chunkMessages = 1 << 12

// stream is one client with its schedule: message n is due at start + n / Rate, whatever became of those before.
// Set the exported fields, then call Begin.
type stream struct {
	Name   string
	Client Client
	RunID  uint64
	Rate   float64 // messages a second
	Window int64   // most messages in flight
	Size   int     // of a body, in bytes
	Topics []string
	Queues int
	Clock  func() int64 // ns since the run began
	Mono   int64        // CLOCK_MONOTONIC when it began

	start    int64 // due time of message 0, on Clock
	inFlight atomic.Int64
	acks     atomic.Int64
	room     chan struct{} // woken when a full window has room again
	settled  int64         // all messages below it have been answered; used only by Lag

	mu      sync.Mutex
	chunks  []*[chunkMessages]message
	n       int64  // messages so far
	failure string // the first error since TakeFailure
}

// Due returns the due time of message n on the run's clock.
func (s *stream) Due(n int64) int64 {
	return s.start + int64(float64(n)*1e9/s.Rate)
}

// at returns message n, making room for it.
func (s *stream) at(n int64) *message {
	s.mu.Lock()
	defer s.mu.Unlock()
	for int(n/chunkMessages) >= len(s.chunks) {
		s.chunks = append(s.chunks, new([chunkMessages]message))
	}
	s.n = max(s.n, n+1)
	return &s.chunks[n/chunkMessages][n%chunkMessages]
}

// Count returns the number of messages so far.
func (s *stream) Count() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n
}

// Begin starts the schedule and its sender.
func (s *stream) Begin(g *run.Group) {
	s.start = s.Clock()
	s.room = make(chan struct{}, 1)
	g.Go(s.Name, s.run)
}

// run sends messages as they fall due, until ctx ends. A full window delays them, and the delay counts as latency.
func (s *stream) run(ctx context.Context) error {
	pay := ledger.NewPayload(s.RunID, s.Size, 1, s.RunID)
	for n := int64(0); ctx.Err() == nil; {
		if wait := s.Due(n) - s.Clock(); wait > 0 {
			run.Sleep(ctx, time.Duration(wait), nil)
			continue
		}
		if s.inFlight.Load() >= s.Window {
			run.Sleep(ctx, time.Hour, s.room)
			continue
		}

		body := pay.Body()
		pay.Fill(body, n, s.Mono+s.Due(n))
		m := s.at(n)
		s.inFlight.Add(1)
		m.sent.Store(max(1, s.Clock()))

		// Multiplying by 2^64 over the golden ratio spreads consecutive messages evenly over topics and queues.
		hash := uint64(n) * 0x9E3779B97F4A7C15 >> 20
		topics := uint64(len(s.Topics))
		topic := s.Topics[hash%topics]
		queue := int32(hash / topics % uint64(s.Queues))
		s.Client.Send(topic, queue, body, func(err error) {
			s.answered(m, err)
		})
		n++
	}
	return nil
}

// answered records the outcome of m. It may be called from any goroutine.
func (s *stream) answered(m *message, err error) {
	// Store the time first: readers load it once the state is no longer unanswered.
	m.done.Store(max(1, s.Clock()))
	if err != nil {
		if unknownOutcome(err) {
			m.state.Store(unknown)
		} else {
			m.state.Store(failed)
		}
		s.mu.Lock()
		if s.failure == "" {
			s.failure = err.Error()
		}
		s.mu.Unlock()
	} else {
		m.state.Store(acked)
		s.acks.Add(1)
	}

	if s.inFlight.Add(-1) == s.Window-1 {
		run.Wake(s.room)
	}
}

// TakeFailure returns the first error since the last call.
func (s *stream) TakeFailure() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.failure
	s.failure = ""
	return f
}

// First returns the number of the first message due at t or later.
func (s *stream) First(t int64) int64 {
	n := math.Ceil(float64(t-s.start) * s.Rate / 1e9)
	return max(0, int64(n))
}

// Samples returns the messages due from two seconds before the event at t until t + after, with times relative to t.
func (s *stream) Samples(t int64, after time.Duration) (out []results.FailoverSample) {
	from := s.First(t - int64(2*time.Second))
	to := s.First(t + int64(after))
	made := s.Count()
	for n := from; n < to; n++ {
		x := results.FailoverSample{
			Due:  s.Due(n) - t,
			Sent: math.MaxInt64,
			Done: math.MaxInt64,
		}
		if n < made { // else the window was full until the end
			m := s.at(n)
			x.Sent = m.sent.Load() - t
			if state := m.state.Load(); state != unanswered {
				x.Done = m.done.Load() - t
				x.Failed = state != acked
				x.Unknown = state == unknown
			}
		}
		out = append(out, x)
	}
	return out
}

// Lag returns how long ago the oldest unanswered message fell due, and the total number of acknowledged messages.
// For one goroutine.
func (s *stream) Lag(now int64) (lag time.Duration, acks int64) {
	made := s.Count()
	for s.settled < made && s.at(s.settled).state.Load() != unanswered {
		s.settled++
	}
	lag = time.Duration(max(0, now-s.Due(s.settled)))
	return lag, s.acks.Load()
}

// Answered reports whether every message due from one time until before another has its response.
func (s *stream) Answered(from, to int64) bool {
	made := s.Count()
	for n := s.First(from); n < s.First(to); n++ {
		if n >= made || s.at(n).state.Load() == unanswered {
			return false
		}
	}
	return true
}

// Served reports whether a message that was sent at t or later has been acknowledged.
func (s *stream) Served(t int64) bool {
	made := s.Count()
	for n := s.First(t - int64(time.Second)); n < made; n++ {
		m := s.at(n)
		if m.sent.Load() >= t && m.state.Load() == acked {
			return true
		}
	}
	return false
}

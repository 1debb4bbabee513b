// Package stream describes the load of one client that lasts across faults, and keeps the times of its recent messages.
// A worker of package bench generates that load.
package stream

import (
	"math"
	"sync"
	"time"

	"rmq/internal/measure/nextack"
)

// Client sends messages to the node that takes them.
type Client interface {
	// Send takes one message, and does not wait. done is called exactly once, from any goroutine, with nil for an
	// acknowledgement. The client owns body.
	Send(topic string, queue int32, body []byte, done func(error))
}

// Stream is the load of one client. Its methods are safe for concurrent use.
type Stream struct {
	Client Client
	// Unknown reports whether a message that failed with err may be stored all the same.
	Unknown func(err error) bool

	// Streams side by side take numbers in rotation, so that one audit covers them all; see [Stream.Seq].
	RunID          uint64
	First          int64
	Index, Streams int

	Start     time.Time     // the due time of message 0
	PerS      float64       // 0: a closed loop, which keeps no times
	Hold      func() bool   // closed loop: reports whether it must pause; may be nil
	Window    int           // most messages in flight
	Grace     time.Duration // the wait for them at the end
	Topics    []string
	Queues    int
	SizeBytes int

	mu       sync.Mutex
	pieces   map[int64]*piece // by message number over pieceMessages
	settled  int64            // all messages below it have their response
	acks     int64
	lastSent int64 // of the acknowledged messages
	failure  error
}

// A single slice would be copied as it grows, and that would look like a silence.
const pieceMessages = 1 << 12

// piece has consecutive messages, with times in ns since Stream.Start. Done is 0 without a response.
type piece [pieceMessages]nextack.Send

// Seq returns the number that message n has in its body and in the audit.
func (s *Stream) Seq(n int64) int64 {
	return s.First + n*int64(s.Streams) + int64(s.Index)
}

// IntendedAt returns the due time of message n, since Start.
func (s *Stream) IntendedAt(n int64) time.Duration {
	return time.Duration(float64(n) * 1e9 / s.PerS)
}

// DueFrom returns the first message that is due at t or later.
func (s *Stream) DueFrom(t time.Time) int64 {
	return max(0, int64(math.Ceil(t.Sub(s.Start).Seconds()*s.PerS)))
}

// Record takes the response to the message with a number of [Stream.Seq]. Times are in ns since Start.
func (s *Stream) Record(seq, sent, done int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.acks++
		s.lastSent = max(s.lastSent, sent)
	} else if s.failure == nil {
		s.failure = err
	}
	if s.PerS == 0 {
		return
	}

	n := (seq - s.First) / int64(s.Streams)
	if s.pieces == nil {
		s.pieces = map[int64]*piece{}
	}
	if s.pieces[n/pieceMessages] == nil {
		s.pieces[n/pieceMessages] = new(piece)
	}
	s.pieces[n/pieceMessages][n%pieceMessages] = nextack.Send{
		Sent:    sent,
		Done:    max(1, done),
		Failed:  err != nil,
		Unknown: err != nil && s.Unknown(err),
	}
	for s.responseLocked(s.settled).Done != 0 {
		s.settled++
	}
}

func (s *Stream) responseLocked(n int64) nextack.Send {
	if p := s.pieces[n/pieceMessages]; p != nil {
		return p[n%pieceMessages]
	}
	return nextack.Send{}
}

// Progress is the state of a stream.
type Progress struct {
	Acks     int64
	Oldest   time.Time // the due time of the first message without a response
	LastSent time.Time // when the newest acknowledged message was sent
	Failure  error     // the first since [Stream.Forget]
}

// Progress returns the current state.
func (s *Stream) Progress() Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := Progress{Acks: s.acks, LastSent: s.Start.Add(time.Duration(s.lastSent)), Failure: s.failure}
	if s.PerS > 0 {
		p.Oldest = s.Start.Add(s.IntendedAt(s.settled))
	}
	return p
}

// lookBack covers the messages that are acknowledged within the baseline, but were due before it.
const lookBack = 2 * nextack.Baseline

// Forget drops the failure, and the times that no fault from now on needs.
func (s *Stream) Forget(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure = nil
	keep := min(s.settled, s.DueFrom(now.Add(-lookBack))) / pieceMessages
	for i := range s.pieces {
		if i < keep {
			delete(s.pieces, i)
		}
	}
}

// Around returns the messages from shortly before a fault until some time after it, in the order of their due times.
// They include those that a full window has held back.
func (s *Stream) Around(fault time.Time, after time.Duration) (sends []nextack.Send) {
	at := int64(fault.Sub(s.Start))
	for n := s.DueFrom(fault.Add(-lookBack)); n < s.DueFrom(fault.Add(after)); n++ {
		// Holding the lock for the whole loop would stall the client.
		s.mu.Lock()
		m := s.responseLocked(n)
		s.mu.Unlock()

		m.Due = int64(s.IntendedAt(n)) - at
		if m.Done == 0 {
			m.Sent, m.Done = nextack.Never, nextack.Never
		} else {
			m.Sent, m.Done = m.Sent-at, m.Done-at
		}
		sends = append(sends, m)
	}
	return sends
}

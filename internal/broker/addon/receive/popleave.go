package receive

import (
	"slices"
	"time"

	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/remoting"
)

// recentPop is an answer whose messages a client holds.
type recentPop struct {
	queues  []*pop.Queue
	taken   int64 // the time in the receipts, in Unix milliseconds
	at      time.Time
	attempt string
}

const (
	// PopAnswer is the age from which an answer counts as received when its connection ends.
	PopAnswer = 5 * time.Second
	// PopDoubt is the time after which the messages of a newer answer are redelivered, unless they are acknowledged.
	PopDoubt = 30 * time.Second
	// PopLate is the time after the end of its poll from which the client may have given a request up.
	PopLate = time.Second
)

// note remembers the answer that p is about to send.
func (s *PopState) note(p *popCall) {
	cs := p.cs
	answer := recentPop{queues: p.queues, taken: p.popTime, at: time.Now(), attempt: p.h.AttemptID}
	s.answered.Store(answer.taken)
	// A repetition may have overtaken a late request. Its client has then gone on to another attempt, and never asks for these.
	if p.poll.Left() < -PopLate {
		s.doubtAnswer(answer)
	}

	cs.Mu.Lock()
	old := slices.IndexFunc(cs.Pops, func(r recentPop) bool {
		return answer.at.Sub(r.at) < PopAnswer
	})
	if old < 0 {
		old = len(cs.Pops)
	}
	// Repetitions that a link has held up arrive together and run in any order. The client hears only one of their answers.
	const together = 64
	for _, r := range cs.Pops[max(old, len(cs.Pops)-together):] {
		if r.attempt == answer.attempt && r.attempt != "" {
			s.doubtAnswer(r)
			s.doubtAnswer(answer)
		}
	}
	cs.Pops = append(cs.Pops[old:], answer)
	cs.Mu.Unlock()

	// If the connection has closed already, the call of doubt at its end has missed this answer.
	select {
	case <-p.conn.Done():
		s.doubt(cs)
	default:
	}
}

// doubt is called when a connection has ended, because the client may not have received the newest answers.
func (s *PopState) doubt(cs *popConn) {
	cs.Mu.Lock()
	recent := cs.Pops
	left := cs.left
	cs.Pops = nil
	cs.Mu.Unlock()

	if s.svc.lead.NotReady() != nil { // the next leader doubts them: see takeOver
		return
	}
	if left != (leaver{}) {
		s.release(left)
	}
	for _, r := range recent {
		if time.Since(r.at) < PopAnswer {
			s.doubtAnswer(r)
		}
	}
}

// doubtAnswer has the messages of an answer redelivered unless they are acknowledged in time.
func (s *PopState) doubtAnswer(r recentPop) {
	due := s.Now().Add(PopDoubt).UnixMilli()
	for _, q := range r.queues {
		q.Doubt(r.taken, r.taken, due)
	}
}

// leaver is a consumer that has said goodbye.
type leaver struct{ group, client string }

// popRelease leaves time for an acknowledgement that the goodbye has overtaken.
const popRelease = 500 * time.Millisecond

// goodbye has the messages of a client released when its connection ends, after which no pop can give it more.
func (s *PopState) goodbye(c *remoting.Conn, group, client string) {
	cs := s.svc.Conns.Of(rpc.StateOf(c))
	cs.Mu.Lock()
	defer cs.Mu.Unlock()
	cs.left = leaver{group, client} // the connection of a gRPC client has no other
}

// release makes the messages of a client due. It has not failed at them, so their deliveries do not count.
func (s *PopState) release(l leaver) {
	due := s.Now().Add(popRelease).UnixMilli()
	for _, q := range s.Table.All() {
		if q.Group == l.group && q.Release(l.client, due) && q.IsLite() {
			s.svc.Lites.offerAt(q, due)
		}
	}
}

package receive

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/tablelog"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// PopName is the table of messages that groups have popped and not acknowledged, see package pop. It has no file.
const PopName = "popState"

// Times of the state of pop consumers.
const (
	// popHold is the time between two checks that the client which holds a message is still online.
	popHold = 10 * time.Second
	// popReturn is the time that clients have to reconnect after this node has become the leader. Some wait longer
	// after each attempt.
	popReturn = 45 * time.Second
)

// PopState has the messages that groups have popped and not acknowledged. Each answer waits until its change is in the
// log. So after a crash or a change of leader no message comes back early, and an acknowledged one never does.
type PopState struct {
	svc   *Service
	Table *pop.Table
	Saver tables.Saver
	limit popLimit
	led   atomic.Int64 // when this node began to lead, in Unix milliseconds
	// answered is the time of the newest delivery to a holder, in Unix milliseconds, until confirm has covered it.
	answered atomic.Int64

	// Placing is held for writing while an administrator moves a group, and for reading while progress is copied to the
	// offsets. A copy from before the move would undo it.
	Placing sync.RWMutex
}

func newPopState(svc *Service) *PopState {
	s := &PopState{svc: svc}
	s.Table = pop.New(func() {
		s.Saver.Changed()
	})
	s.Saver = tables.Saver{
		Log:    svc.tables,
		Name:   PopName,
		Encode: s.Table.Encode,
		Delta:  s.Table.Changes,
	}
	return s
}

// Now returns the time by which invisibility ends. Unlike the times in receipts, it does not follow steps of the clock.
func (s *PopState) Now() time.Time {
	now, _ := s.svc.History.Steady()
	return now
}

// ClockStepped writes the due times again, by the new clock.
func (s *PopState) ClockStepped() {
	if s.svc.lead.NotReady() == nil {
		now, offset := s.svc.History.Steady()
		s.Table.SetClockOffset(offset, now.UnixMilli()+offset)
		_ = s.save() // the periodic save repeats it, and logs a failure
	}
}

// takeIn applies a whole table, or changes to it, that another node has written.
func (s *PopState) takeIn(text []byte, whole bool) (err error) {
	if !whole {
		return s.Table.Merge(text)
	}
	var none nothing
	s.Saver.Adopt(none, func() {
		err = s.Table.Adopt(text)
	})
	return err
}

// nothing is a lock for a table that has locks of its own.
type nothing struct{}

func (nothing) Lock()   {}
func (nothing) Unlock() {}

// queue returns the state of a group in a queue, and whether it is new. It begins at the group's committed offset or its start,
// and without either where this member chooses.
func (s *PopState) queue(
	group, topic string,
	id int32,
	fromFirst bool,
) (q *pop.Queue, made bool) {
	k := pop.Key{
		Group: group,
		Topic: topic,
		ID:    id,
	}
	if q := s.Table.Find(k); q != nil {
		return q, false
	}

	next, known := s.svc.clients.Offsets.Query([]byte(group), []byte(topic), id)
	if !known {
		next, known = s.svc.clients.StartOf(group, topic, id)
	}
	if !known {
		low, high, _ := s.svc.store.QueueRange(topic, id)
		next = high
		if fromFirst || s.svc.clients.BeginsAtZero(topic, id) {
			next = low
		}
	}
	return s.Table.Make(k, next), true
}

// catchUp moves a queue to the offset that an administrator or pulling members have set for the group. It is called
// with q.Turn held.
func (s *PopState) catchUp(q *pop.Queue) {
	group := []byte(q.Group)
	topic := []byte(q.Topic)
	if to, ok := s.svc.clients.Offsets.TakeReset(group, topic, q.ID); ok {
		q.Reset(to)
		return
	}

	committed, ok := s.svc.clients.Offsets.Query(group, topic, q.ID)
	switch {
	case ok && committed > q.Next():
		// The pulling members began at the first message that was not acknowledged.
		q.Reset(committed)
	case !ok || committed < q.Low():
		// Tools find a group by its offsets. Those are saved periodically, so a crash leaves them older than this table.
		s.progress(q)
	}
}

// PopPulled is the time for which a queue belongs to a member after it has pulled. Clients pull again after 15 to 20 s
// at the latest.
const PopPulled = 30 * time.Second

// isPulled reports whether a member of the group pulls from a queue. Such members leave a share of the queues to those
// that pop.
func (s *PopState) isPulled(group, topic string, id int32) bool {
	last := s.svc.clients.Offsets.LastPull([]byte(group), []byte(topic), id)
	return s.svc.Clock().Sub(time.UnixMilli(last)).Abs() < PopPulled // the clock may have stepped back
}

// progress copies the progress of a group to the table of offsets. A lite topic has no offset there, and may have more
// to deliver now.
func (s *PopState) progress(q *pop.Queue) {
	if q.IsLite() {
		s.svc.Lites.offer(q)
		return
	}

	s.Placing.RLock()
	defer s.Placing.RUnlock()
	group := []byte(q.Group)
	topic := []byte(q.Topic)
	low := q.Low()

	// Never lower the committed offset: members that pull may be further.
	committed, ok := s.svc.clients.Offsets.Query(group, topic, q.ID)
	if !ok || committed < low {
		s.svc.clients.Offsets.Commit(group, topic, q.ID, low)
	}
	s.svc.clients.Offsets.Popped(group, topic, q.ID, q.Next())
}

// alive returns a func that reports whether a client of the group still holds its messages.
func (s *PopState) alive(group string, now time.Time) func(client string) bool {
	// After a change of leader every client counts as alive until it has had time to reconnect.
	if now.UnixMilli()-s.led.Load() < popReturn.Milliseconds() {
		return func(string) bool { return true }
	}

	known := map[string]bool{}
	return func(client string) bool {
		lives, ok := known[client]
		if !ok {
			lives = s.svc.clients.Consumers.Member(group, client) != nil
			known[client] = lives
		}
		return lives
	}
}

// advance marks the messages whose invisible time has ended as ready, and reports whether any are ready.
func (s *PopState) advance(q *pop.Queue, now time.Time) bool {
	heldUntil := now.Add(popHold)
	alive := s.alive(q.Group, now)
	return q.Advance(now.UnixMilli(), heldUntil.UnixMilli(), alive)
}

// lastDelivery returns the number of deliveries after which a message goes to the dead letters of the group.
func (s *PopState) lastDelivery(group string) int32 {
	if g := s.svc.meta.Groups.Get(group); g != nil {
		return codec.MaxDeliveries(g)
	}
	return 17
}

// takeOver is called when this node begins to lead, before it serves clients. The previous leader was alive when it
// wrote its last record of this table, so only the answers from shortly before that are in doubt.
func (s *PopState) takeOver() {
	s.Table.FallBack(func(k pop.Key) (int64, bool) {
		return s.svc.clients.Offsets.Query([]byte(k.Group), []byte(k.Topic), k.ID)
	})
	now, offset := s.svc.History.Steady()
	s.led.Store(now.UnixMilli())
	if offset == 0 { // else ClockStepped follows, once the log has the step
		s.Table.SetClockOffset(0, now.UnixMilli())
		if !s.svc.History.Measured() {
			s.Table.Redate(now.UnixMilli())
		}
	}
	due := now.Add(PopDoubt).UnixMilli()
	s.Table.DoubtSince(s.lastWritten()-PopAnswer.Milliseconds(), due)
}

// lastWritten returns the time of the newest record of the table, in Unix milliseconds; 0 if there is none to read.
func (s *PopState) lastWritten() int64 {
	queue := s.svc.tables.Table(PopName).Queue()
	_, high, _ := s.svc.store.QueueRange(tablelog.Topic, queue)
	m, _ := s.svc.store.HeadAt(tablelog.Topic, queue, high-1) // without it, all deliveries are in doubt
	if m == nil {
		return 0
	}
	if m.BornTimestamp != 0 { // by the clock of receipts, from which store times differ after a step
		return m.BornTimestamp
	}
	return m.StoreTimestamp
}

// Confirm writes a record once the newest answer counts as received, so that the next leader does not doubt it.
func (s *PopState) Confirm() {
	taken := s.answered.Load()
	received := taken != 0 && s.svc.Clock().Sub(time.UnixMilli(taken)).Abs() > PopAnswer
	if !received || s.svc.lead.NotReady() != nil {
		return
	}
	s.Table.Touch()
	if s.save() == nil {
		s.answered.CompareAndSwap(taken, 0)
	}
}

// Current returns the state of a group in a queue that it pops. It returns nil if the group has never popped the queue,
// or if the table of offsets is newer: members have pulled since, or a reset is pending.
func (s *PopState) Current(group, topic string, id int32) *pop.Queue {
	q := s.Table.Find(pop.Key{Group: group, Topic: topic, ID: id})
	if q == nil || s.isPulled(group, topic, id) || s.svc.clients.Offsets.HasReset(group, topic, id) {
		return nil
	}
	committed, _ := s.svc.clients.Offsets.Query([]byte(group), []byte(topic), id)
	if committed > q.Low() {
		return nil
	}
	return q
}

// record returns a copy of a message, nil if it is proven gone. The caller has the memory for it.
func (s *PopState) record(topic string, id int32, offset int64) (rec []byte, err error) {
	_, err = s.svc.store.RecordAt(topic, id, offset, func(m *message.Record) error {
		rec = slices.Clone(m.Bytes())
		return nil
	})
	return rec, err
}

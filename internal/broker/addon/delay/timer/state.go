package timer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"sort"
	"time"

	"rmq/engine"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
	"rmq/message"
)

// State is the progress of the delivery of timed messages, as offsets in the queue of the timer topic.
//
//	  finished     waits if it is in Late, or due at First or later      new
//	───────────┬──────────────────────────────────────────────────────┬───────
//	          Low                                                    Read
type State struct {
	Low   int64    `json:"low"`
	Read  int64    `json:"read"`
	First [2]int64 `json:"first"`          // see entry
	Late  []int64  `json:"late,omitempty"` // due and unreadable; only earlier releases write it
	// Gaps has the records that could not be read. It is not changed once it is set.
	Gaps *gapState `json:"gaps,omitempty"`
	// Log is the end of the log at that time. The state is valid for a log that is at least as long. Later deliveries
	// are found by reading on from there.
	Log int64 `json:"log"`
	// Sent is the last copy before Log. If the log has something else there, the state belongs to a part that was cut.
	Sent    Sent             `json:"sent,omitzero"`
	Waiting map[string]int64 `json:"waiting"` // messages by the topic that they are for
	// Apache is the time up to which an Apache broker has delivered from this log, in ms.
	Apache int64 `json:"apache,omitempty"`
	// Settled is set once the records that waited at that time were handled, see [Service.Inherited].
	Settled bool `json:"settled,omitempty"`
	// Redated is the id of the last step back of the clock after which all waiting messages were written again.
	Redated int64 `json:"redated,omitempty"`
}

// first returns First as an entry.
func (s *State) first() entry {
	return entry{key: s.First[0], offset: s.First[1]}
}

// wait counts n more messages that wait for a topic. Recalls, which have none, do not count.
func (s *State) wait(topic string, n int64) {
	if topic == "" {
		return
	}
	if s.Waiting == nil {
		s.Waiting = map[string]int64{}
	}
	if left := s.Waiting[topic] + n; left > 0 {
		s.Waiting[topic] = left
	} else {
		delete(s.Waiting, topic)
	}
}

// clone returns a copy that later changes of s do not affect.
func (s *State) clone() State {
	c := *s
	c.Waiting = maps.Clone(s.Waiting)
	return c
}

func (s *State) encode() []byte {
	b, err := json.Marshal(s)
	if err != nil {
		panic("BUG: the state of timed messages cannot be encoded: " + err.Error())
	}
	return b
}

// rescanBytes is the growth of the log after which the state is saved, even if no timed message has come or gone.
const rescanBytes = 16 << 20

// progress updates the state and the counts of waiting messages.
func (s *Service) progress() {
	// A scan can begin at the end of the log, even in the log of a group, which has frames.
	end := s.o.Store.Max()
	now := s.o.Clock().UnixMilli()

	// All messages that are due by now were delivered, unless the index has an earlier entry.
	latest := entry{key: (now + 1) << 1}
	first, ok := s.index.first()
	if !ok && s.index.far != never {
		// Memory is used up, but the chunks may have entries from just after far on.
		first = s.index.far
		first.offset++
	}
	if latest.before(first) {
		first = latest
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for topic, n := range s.counted {
		s.totals[topic] = s.totals[topic].plus(n)
		s.uncounted[topic] += n.In - n.Out
	}
	clear(s.counted)
	s.taken = s.read
	s.near = len(s.index.near)
	s.overdue = 0
	if ok {
		s.overdue = time.Duration(max(now-first.due(), 0)) * time.Millisecond
	}

	// The figures above are for monitoring. The state itself moves only when a start from it would be safe.
	if s.wouldRepeat(first, end) {
		return
	}
	low := s.state.Low
	if s.state.Gaps != nil {
		low = s.state.Gaps.Low
	}
	moved := low != s.low || s.state.Read != s.read || s.regapped || s.state.Redated != s.redated
	s.regapped = false
	// The next leader scans the log from State.Log on, so other messages make a new state worth saving, too.
	grown := end-s.noted >= rescanBytes
	if s.state.Log == 0 || len(s.uncounted) > 0 || moved || grown {
		s.dirty = true
		s.noted = end
	}
	for topic, n := range s.uncounted {
		s.state.wait(topic, n)
	}
	clear(s.uncounted)
	if !ok && s.index.far == never && !s.waitsInGap() {
		// Nothing waits. This also drops the counts of messages that were damaged while they waited.
		s.state.Waiting = nil
	}

	s.state.Low = s.low
	s.state.Read = s.read
	s.state.First = [2]int64{first.key, first.offset}
	s.state.Late = nil
	s.state.Redated = s.redated
	s.noteGaps()
	s.state.Log = end
	s.state.Sent = s.sent
}

// wouldRepeat reports whether a node that began with the present state would deliver messages again. That is so:
//   - between a recall and what it recalls;
//   - while readers do not see all that was delivered;
//   - while a message waits that was due before others that have been delivered;
//   - until low has passed the messages that were written again before this node began;
//   - until this node has read all records that were there when it began.
//
// Such a node begins with an older state, and finds the later deliveries in the log.
func (s *Service) wouldRepeat(first entry, end int64) bool {
	return len(s.recalls) > 0 ||
		end < s.end ||
		first.before(s.index.popped) ||
		first.before(s.gone) && s.low < s.goneEnd ||
		s.low < s.redone ||
		s.read < s.known
}

// Save stores the state, once the part of the log that it covers is safe. Otherwise a power cut could take a delivered
// message and leave the note of its delivery.
func (s *Service) Save() error {
	s.mu.Lock()
	if s.next == nil && s.dirty {
		c := s.state.clone()
		s.next = &c
		s.dirty = false
	}
	next := s.next
	s.mu.Unlock()

	if next == nil || next.Log > s.o.Safe() {
		return nil
	}
	err := s.o.Save(next.encode())

	// After a failure the newest state is next, not this one again. A master without its slave fails for as long as that is
	// away, and retention may meanwhile remove the deliveries that an old state lacks.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirty = s.dirty || err != nil
	if s.next == next {
		s.next = nil
	}
	return err
}

// State returns the present progress.
func (s *Service) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.clone()
}

// Adopt takes over a state that another node has saved, or this one before it started. The state takes effect as soon
// as the log is as long as it was then.
func (s *Service) Adopt(doc []byte) error {
	st, err := parseState(doc)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.group != nil {
		return nil // this node delivers, so its own state counts
	}
	s.settle()
	if len(s.pending) < maxPending {
		s.pending = append(s.pending, st)
	}
	return nil
}

// parseState reads a State in JSON, or the checkpoint of an Apache broker.
func parseState(doc []byte) (st State, err error) {
	if len(doc) == checkpointBytes && doc[0] != '{' {
		return parseCheckpoint(doc)
	}
	err = json.Unmarshal(doc, &st)
	return st, err
}

// maxPending bounds the states that wait for the log. Further ones are dropped until the log has grown.
const maxPending = 64

// settle makes the newest state that fits the log the one to begin with. s.mu must be held.
func (s *Service) settle() {
	end := s.o.Store.Max()
	for len(s.pending) > 0 && s.pending[0].Log <= end {
		if s.logHasSent(&s.pending[0]) {
			s.state = s.pending[0]
		}
		s.pending = s.pending[1:]
	}
	if !s.logHasSent(&s.state) {
		s.state = State{}
	}
}

// Sent is the place of a copy that was stored.
type Sent struct {
	Topic  string `json:"topic"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"`
	Pos    int64  `json:"pos"` // in the log
}

// logHasSent reports whether the log has the last copy that a state covers. It also returns true if there is nothing to
// compare: the state has no copy, or retention has removed it.
func (s *Service) logHasSent(st *State) bool {
	c := &st.Sent
	low, _, ok := s.o.Store.QueueRange(c.Topic, c.Queue)
	removed := ok && c.Offset < low
	if c.Topic == "" || removed {
		return true
	}
	e, err := s.o.Store.Entries(c.Topic, c.Queue, c.Offset, 1)
	if err != nil && !errors.Is(err, engine.ErrNotFound) {
		return true // begin waits for the answer
	}
	return err == nil && len(e) == 1 && e[0].Offset == c.Pos
}

// begin fills the index from the consume queue.
func (s *Service) begin(ctx context.Context) error {
	s.mu.Lock()
	s.settle()
	// A copy that has left the disk was not truncated, and its object may be lost.
	if c := s.state.Sent; c.Topic != "" && c.Pos >= s.o.Store.Min() {
		_, err := s.o.Store.Entries(c.Topic, c.Queue, c.Offset, 1)
		if err != nil && !errors.Is(err, engine.ErrNotFound) && !errors.Is(err, engine.ErrOffsetTooSmall) {
			s.mu.Unlock()
			return err
		}
	}
	s.pending = nil
	s.uncounted = map[string]int64{}
	low, high, _ := s.o.Store.QueueRange(message.TopicTimer, 0)
	st := s.state.clone()
	s.mu.Unlock()

	s.loadGaps(&st, high)

	// The state may reach beyond either end of the queue.
	s.read = max(min(st.Read, high), low)
	s.low = min(max(st.Low, low), s.read)
	s.apache = st.Apache
	s.redated = st.Redated
	s.copiedEnd = 0
	s.awaited = 0
	s.end = min(s.end, s.o.Store.Max()) // the log may have been truncated since this node last led
	s.rolledEnd = s.endOfRolled()
	s.noted = st.Log
	began := time.Now()
	s.counted = map[string]Count{}
	s.known = high

	// The state may be older than the log. Find the later deliveries first, so that they stay out of the index.
	if err := s.delivered(ctx, &st); err != nil {
		return err
	}
	s.first = st.first()
	s.before = s.read
	s.gone = s.first
	s.goneEnd = high
	s.redone = s.endOfCopied(s.low, high)
	if st.Log > 0 && (len(st.Waiting) > 0 || st.Read < low) {
		s.removed(st.Low, s.low)
	}

	s.index = newIndex(s.o.Memory, s.low)
	waiting := int64(0)
	for chunk := s.low / chunkEntries; chunk*chunkEntries < s.read; chunk++ {
		s.scanChunk(chunk, anyDue, func(e entry, pos int64) {
			if c, done := s.done[pos]; done {
				s.left(c.topic)
				s.found(e, c)
				return
			}
			s.index.add(e)
			waiting++
		})
		if err := ctx.Err(); err != nil {
			return err
		}
	}

	if s.read > 0 {
		s.o.Logger.Info("timed messages are delivered by this node",
			"waiting", waiting, "entriesRead", s.read-s.low, "took", time.Since(began))
	}
	return nil
}

// copied is the result of copying a record: a message of a topic, or one more record of the timer topic, which waits.
type copied struct {
	topic string
	waits bool
	due   int64 // of a message
}

// forget drops from done the delivered messages that are due by now. Nothing looks for them again.
func (s *Service) forget(now time.Time) {
	if s.waitsInGap() {
		return // closeGap does
	}
	maps.DeleteFunc(s.done, func(_ int64, c copied) bool {
		return !c.waits && c.due <= now.UnixMilli()
	})
}

// delivered fills done with the messages that were delivered, or written again, after a state was saved. The log has
// their copies after st.Log, and each copy has the position of its original.
func (s *Service) delivered(ctx context.Context, st *State) error {
	from := st.Log
	s.done = map[int64]copied{}
	if from < 0 {
		// The state is from an Apache broker, whose copies do not name their originals.
		return nil
	}
	if from == 0 {
		// No state was saved yet, so the copies may be anywhere after the first record.
		first, err := s.o.Store.Entries(message.TopicTimer, 0, s.low, 1)
		empty := err == nil && len(first) == 0
		if empty || errors.Is(err, engine.ErrNotFound) {
			return nil
		}
		if err == nil {
			from = first[0].Offset
		}
	}

	note := func(pos int64, r *message.Record) bool {
		if pos >= from && isCopy(r) {
			s.done[r.PreparedTransactionOffset] = copied{
				topic: topicOf(r),
				waits: string(r.Topic) == message.TopicTimer,
				due:   r.Properties.TimerTag(),
			}
		}
		return true
	}
	low := s.o.Store.Min()
	_, err := s.o.Store.Scan(ctx, max(from, low), note)
	if err != nil && from > low && !errors.Is(err, engine.ErrRepairing) {
		// No scan can begin inside a frame of a group's log, which has the first record, or inside a filler that has
		// replaced lost records.
		_, err = s.o.Store.Scan(ctx, low, note)
	}
	return err
}

// found notes an entry whose record was copied before this node began.
func (s *Service) found(e entry, c copied) {
	if !c.waits && s.gone.before(e) {
		s.gone = e
	}
}

// endOfCopied returns the offset after the last record that was written again since the state was saved, 0 for none.
// Entries that cannot be read may make it too high.
func (s *Service) endOfCopied(low, high int64) int64 {
	last := int64(-1)
	for pos, c := range s.done {
		if c.waits {
			last = max(last, pos)
		}
	}
	if last < 0 {
		return 0
	}

	n := sort.Search(int(high-low), func(i int) bool {
		e, err := s.o.Store.Entries(message.TopicTimer, 0, low+int64(i), 1)
		return err == nil && (len(e) == 0 || e[0].Offset > last)
	})
	return low + int64(n)
}

// isCopy reports whether a record was made from one of the timer topic, whose position it then names.
func isCopy(r *message.Record) bool {
	if r.ReconsumeTimes != 0 || r.Properties.Get(message.PropTimerOut) == nil {
		return false
	}
	return r.Properties.Get(propDequeued) != nil || r.Properties.Get(propRolled) != nil
}

// waitingOf calls f with the entries of a chunk that may wait. See scanChunk for first.
func (s *Service) waitingOf(chunk int64, first entry, f func(entry)) {
	s.scanChunk(chunk, first, func(e entry, pos int64) {
		if _, done := s.done[pos]; !done {
			f(e)
		}
	})
}

// scanChunk calls f with the entries of a chunk that have been read, and the positions of their records. It leaves out
// entries that were delivered, or written again, according to the state that this node began with.
// Those that cannot be read become a gap, in which the entries from first on wait.
func (s *Service) scanChunk(chunk int64, first entry, f func(e entry, pos int64)) {
	from := max(chunk*chunkEntries, s.low)
	end := min((chunk+1)*chunkEntries, s.read)
	for from < end {
		g := s.nextGap(from)
		if from >= g.From {
			from = g.To
			continue
		}
		var err error
		if from, err = s.scanEntries(from, min(end, g.From), f); err == nil {
			continue
		}
		if low, _, _ := s.o.Store.QueueRange(message.TopicTimer, 0); low > from {
			s.removed(from, min(low, end))
			from = low
		} else {
			s.postpone(from, s.gapEnd(from), first, err)
		}
	}
}

// scanEntries is scanChunk for one read of [from, end). It returns the offset that it has reached.
func (s *Service) scanEntries(from, end int64, f func(e entry, pos int64)) (int64, error) {
	entries, err := s.o.Store.Entries(message.TopicTimer, 0, from, int(end-from))
	if err != nil || len(entries) == 0 {
		return from, cmp.Or(err, errUnreadable)
	}
	for _, e := range entries {
		tag, err := s.tagOf(e, from)
		if evidence.Of(err) == evidence.Unknown {
			return from, err
		}
		candidate := entryOf(tag, from)
		delivered := from < s.before && candidate.before(s.first)
		if tag != 0 && !delivered {
			f(candidate, e.Offset)
		}
		from++
	}
	return from, nil
}

// oldestTag is the earliest time that cannot be mistaken for the hash of a tag.
const oldestTag = 1 << 32

// tagOf returns the time at which the record of a queue entry is due, 0 if it does not wait. The queues of an
// Apache broker do not have the time, so tagOf then reads it from the record.
func (s *Service) tagOf(e format.CQEntry, offset int64) (tag int64, err error) {
	hasTime := e.TagsHash >= oldestTag || e.TagsHash <= -oldestTag
	// A slave and a conversion build their own queues, which have the time for Apache's records too.
	mayBeRolled := offset < s.rolledEnd && max(e.TagsHash, -e.TagsHash) >= s.apache
	if hasTime && !mayBeRolled {
		return e.TagsHash, nil
	}

	_, err = s.readEach(offset, 1, func(_ int64, rec []byte) {
		var m message.Record
		if message.ParseRecord(rec, &m) != nil {
			return
		}
		// If the Apache broker has written the record again, only its copy waits.
		due := m.Properties.TimerTag()
		if !rolled(m.StoreTimestamp, due, s.apache) {
			tag = due
		}
	})
	return tag, err
}

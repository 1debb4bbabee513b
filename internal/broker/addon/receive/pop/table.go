package pop

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// Table has the queues of all groups. Safe for concurrent use.
type Table struct {
	changed func() // called after each change, under the lock of a queue

	mu      sync.RWMutex
	queues  map[Key]*Queue
	resting map[parent]map[LiteID]int64 // the next offsets of lite topics that have no queue

	gapped atomic.Bool // see Gap

	offset  atomic.Int64 // see SetClockOffset
	stepped atomic.Int64 // when that last changed, by the wall clock

	lining sync.Mutex
	lines  []byte // the changes since the last call of Changes; under lining
}

// New returns an empty table. changed must not block.
func New(changed func()) *Table {
	return &Table{
		changed: changed,
		queues:  map[Key]*Queue{},
		resting: map[parent]map[LiteID]int64{},
	}
}

// Find returns a queue, or nil if the table has no state for it.
func (t *Table) Find(k Key) *Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.queues[k]
}

// Make returns a queue. If there is none, it creates one that begins at next.
func (t *Table) Make(k Key, next int64) *Queue {
	q, made := t.make(k, next)
	if made {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.line(nil)
	}
	return q
}

// make is Make without a line. A lite topic that rests begins at its position instead of next.
func (t *Table) make(k Key, next int64) (q *Queue, made bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	q = t.queues[k]
	if q != nil {
		return q, false
	}

	positions := t.resting[parent{k.Group, k.Topic}]
	if at, rests := positions[k.Lite]; rests {
		next = at
		delete(positions, k.Lite)
	}
	q = &Queue{
		Key:  k,
		t:    t,
		next: next,
		last: map[holder]attempt{},
	}
	t.queues[k] = q
	return q, true
}

// Len returns the number of queues.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.queues)
}

// All lists the queues, in no order.
func (t *Table) All() []*Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.queues))
}

// DoubtSince calls [Queue.Doubt] for all deliveries from since on, ms.
// It is for a node that takes over: the last answers of the previous leader may not have arrived.
func (t *Table) DoubtSince(since, due int64) {
	for _, q := range t.All() {
		q.Doubt(since, math.MaxInt64, due)
	}
}

// Redate counts the invisible times from now, ms, for the deliveries that a clock which was ahead has dated later.
// It is for a node that takes over, and notes no change: the next one does the same.
func (t *Table) Redate(now int64) {
	for _, q := range t.All() {
		q.mu.Lock()
		for i := range q.open {
			if m := &q.open[i]; m.invisible() && m.taken > now && m.due >= m.taken {
				m.due -= m.taken - now
				q.date(m)
			}
		}
		q.mu.Unlock()
	}
}

// Touch notes a change without content, so that the next save writes a record.
func (t *Table) Touch() {
	t.note([]byte("\n"))
}

// Remove forgets the queues for which match returns true, because their topic or group is gone.
func (t *Table) Remove(match func(k Key) bool) {
	for _, q := range t.All() {
		if !match(q.Key) {
			continue
		}
		t.delete(q)
		q.mu.Lock()
		q.clear(q.next)
		q.line([]byte("r\n"))
		q.removed = true
		q.mu.Unlock()
	}
	t.removeResting(match)
}

// delete takes q out of the table, unless another queue has replaced it.
func (t *Table) delete(q *Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues[q.Key] == q {
		delete(t.queues, q.Key)
	}
}

// The lines of a text. Each change begins with its queue:
//
//	q GROUP TOPIC ID NEXT
//	l GROUP TOPIC LITE NEXT                     a lite topic, by its id in hexadecimal digits
//	t TAKEN DUE TIMES HOLDER ATTEMPT OFFSETS    these are open; OFFSETS is such as 7,9-12
//	                                            DUE is 0 while a client holds them
//	a OFFSET                                    this is acknowledged
//	x                                           nothing is open
//	r                                           there is no such queue
//
// Lite topics that rest have lines of their own:
//
//	P GROUP TOPIC                               begins their positions
//	p LITE NEXT
//	R GROUP TOPIC                               the group has no positions any more

// line notes a change of q: its head, then the lines in what. q.mu must be held.
func (q *Queue) line(what []byte) {
	if q.removed {
		return
	}
	const usualBytes = 256 // stays on the stack
	head := q.appendHead(make([]byte, 0, usualBytes))
	q.t.note(append(head, what...))
}

// lineEnded notes that the message at offset has ended. q.mu must be held.
func (q *Queue) lineEnded(offset int64) {
	var room [len("a -9223372036854775808\n")]byte
	what := strconv.AppendInt(append(room[:0], "a "...), offset, 10)
	q.line(append(what, '\n'))
}

// note keeps lines for the next call of Changes, and reports the change.
func (t *Table) note(lines []byte) {
	t.lining.Lock()
	t.lines = append(t.lines, lines...)
	t.lining.Unlock()
	t.changed()
}

// appendHead appends the q or l line that begins a change.
func (q *Queue) appendHead(dst []byte) []byte {
	if q.IsLite() {
		return fmt.Appendf(dst, "l %s %s %x %d\n", q.Group, q.Topic, q.Lite, q.next)
	}
	// Each acknowledgement writes a head, and fmt would take most of its time.
	dst = append(append(dst, "q "...), q.Group...)
	dst = append(append(dst, ' '), q.Topic...)
	dst = strconv.AppendInt(append(dst, ' '), int64(q.ID), 10)
	dst = strconv.AppendInt(append(dst, ' '), q.next, 10)
	return append(dst, '\n')
}

// appendOpen appends the t lines for messages. all yields them in the order of their offsets.
func (q *Queue) appendOpen(dst []byte, all iter.Seq[*message]) []byte {
	const usualBytes = 128
	dst = slices.Grow(dst, usualBytes)
	var last *message
	var from int64 // the first offset of the run that ends with last
	endRun := func() {
		if last != nil && last.offset > from {
			dst = strconv.AppendInt(append(dst, '-'), last.offset, 10)
		}
	}

	for m := range all {
		// Messages in the same state share a line, and consecutive offsets among them share a run.
		same := last != nil &&
			m.taken == last.taken &&
			m.loggedDue() == last.loggedDue() &&
			m.times == last.times &&
			m.holder == last.holder
		if same && m.offset == last.offset+1 {
			last = m
			continue
		}

		endRun()
		switch {
		case same:
			dst = append(dst, ',')
		case last != nil:
			dst = append(dst, '\n')
			fallthrough
		default:
			// Only the holder's newest attempt is known.
			name := ""
			if newest := q.last[m.holder]; newest.taken == m.taken {
				name = newest.name
			}
			dst = append(dst, 't')
			for _, n := range [...]int64{m.taken, q.t.wallDue(m), int64(m.times)} {
				dst = strconv.AppendInt(append(dst, ' '), n, 10)
			}
			dst = append(append(dst, " -"...), url.QueryEscape(m.holder.client())...)
			dst = append(append(dst, " -"...), url.QueryEscape(name)...)
			dst = append(dst, ' ')
		}
		dst = strconv.AppendInt(dst, m.offset, 10)
		last = m
		from = m.offset
	}

	endRun()
	if last != nil {
		dst = append(dst, '\n')
	}
	return dst
}

// loggedDue returns the time at which the message is visible again. It returns 0 while a client holds the message,
// because the log does not record each sign of life of the client.
func (m *message) loggedDue() int64 {
	if m.holder != nobody && !m.doubted {
		return 0
	}
	return m.due
}

// Changes returns the lines since the last call. It never returns nil.
func (t *Table) Changes() []byte {
	t.lining.Lock()
	defer t.lining.Unlock()
	lines := t.lines
	t.lines = nil
	if lines == nil {
		return []byte{}
	}
	return lines
}

// Encode returns the whole table as lines.
func (t *Table) Encode() []byte {
	// Read both under one lock: a lite topic may change between a queue and a position at any time.
	t.mu.RLock()
	all := slices.Collect(maps.Values(t.queues))
	dst := t.appendResting([]byte{})
	t.mu.RUnlock()

	for _, q := range all {
		q.mu.Lock()
		if !q.removed {
			open := func(yield func(m *message) bool) {
				for i := range q.open {
					if !q.open[i].done && !yield(&q.open[i]) {
						return
					}
				}
			}
			dst = q.appendHead(dst)
			dst = q.appendOpen(dst, open)
		}
		q.mu.Unlock()
	}
	return dst
}

// Adopt replaces the table by the text, and drops the changes that Changes has not returned yet.
func (t *Table) Adopt(text []byte) error {
	old := t.All()
	t.mu.Lock()
	t.queues = map[Key]*Queue{}
	t.resting = map[parent]map[LiteID]int64{}
	t.mu.Unlock()

	// Running calls may still use an old queue. Once it is marked, they note no more changes.
	for _, q := range old {
		q.mu.Lock()
		q.removed = true
		q.mu.Unlock()
	}

	t.gapped.Store(false)
	t.offset.Store(0)
	t.stepped.Store(0)
	err := t.Merge(text)
	t.Changes()
	return err
}

// Merge applies the changes in a text from elsewhere. After an error, those before the damaged line remain applied.
func (t *Table) Merge(text []byte) error {
	var q *Queue       // the queue of the last q or l line
	var next int64     // the NEXT of that line
	var resting parent // the group and topic of the last P or R line

	// leave ends the lines of a queue.
	leave := func() {
		if q != nil && q.IsLite() {
			q.Rest()
		}
		q = nil
	}
	defer leave()

	for line := range bytes.Lines(text) {
		f := strings.Fields(string(line))
		if len(f) == 0 {
			continue
		}

		var err error
		switch op := f[0]; {
		case op == "q" || op == "l":
			leave()
			q, next, err = t.readHead(f)
		case op == "P" || op == "R":
			leave()
			resting, err = t.readParent(f)
		case t.gapped.Load() && (op == "p" || op == "a" || op == "t"):
		case op == "p" && resting != parent{}:
			err = t.readResting(resting, f)
		case q == nil:
			return fmt.Errorf("pop state: the line %.100q belongs to no queue", line)
		case op == "x":
			q.mu.Lock()
			q.clear(next)
			q.mu.Unlock()
		case op == "r":
			t.delete(q)
		default:
			err = q.read(f)
		}
		if err != nil {
			return fmt.Errorf("pop state: the line %.100q: %w", line, err)
		}
	}
	return nil
}

// numbers parses decimal numbers.
func numbers(texts []string) ([]int64, error) {
	out := make([]int64, len(texts))
	for i, text := range texts {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, err
		}
		out[i] = n
	}
	return out, nil
}

// readHead reads a q or l line. It returns the queue, which it creates if needed, and the NEXT of the line.
func (t *Table) readHead(f []string) (q *Queue, next int64, err error) {
	if len(f) != 5 {
		return nil, 0, fmt.Errorf("%d fields, want 5", len(f))
	}

	k := Key{Group: f[1], Topic: f[2]}
	if f[0] == "l" {
		if k.Lite, err = parseLiteID(f[3]); err != nil {
			return nil, 0, err
		}
		f[3] = "0" // the queue of the parent
	}
	n, err := numbers(f[3:])
	if err != nil {
		return nil, 0, err
	}
	k.ID = int32(n[0])
	next = n[1]

	if t.gapped.Load() {
		q, _ = t.make(k, 0)
		return q, next, nil
	}
	q, _ = t.make(k, next)
	q.mu.Lock()
	defer q.mu.Unlock()
	// A line may come twice, so a head never moves the queue back.
	q.next = max(q.next, next)
	return q, next, nil
}

// read applies an a or t line, split into its fields.
func (q *Queue) read(f []string) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	switch {
	case f[0] == "a" && len(f) == 2:
		n, err := numbers(f[1:])
		if err != nil {
			return err
		}
		if m := q.find(n[0]); m != nil {
			q.end(m)
		}
		return nil
	case f[0] == "t" && len(f) == 7:
		n, err := numbers(f[1:4])
		if err != nil {
			return err
		}
		// Both names are written after a dash, so that an empty one is still a field.
		client, err := url.QueryUnescape(strings.TrimPrefix(f[4], "-"))
		if err != nil {
			return err
		}
		name, err := url.QueryUnescape(strings.TrimPrefix(f[5], "-"))
		if err != nil {
			return err
		}

		m := message{
			taken:  n[0],
			due:    n[1],
			times:  int32(n[2]),
			holder: holderOf(client),
		}
		// The line has a time for a message with a holder only if it is doubted. See loggedDue.
		m.doubted = m.holder != nobody && m.due != 0
		if name != "" {
			q.remember(m.holder, attempt{name: name, taken: m.taken})
		}
		return q.readOpen(m, f[6])
	}
	return errors.New("it is no change that this version knows")
}

// readOpen gives the messages with these offsets the state of m.
func (q *Queue) readOpen(m message, offsets string) error {
	for run := range strings.SplitSeq(offsets, ",") {
		from, to, found := strings.Cut(run, "-")
		if !found {
			to = from
		}
		n, err := numbers([]string{from, to})
		if err != nil {
			return err
		}

		for m.offset = n[0]; m.offset <= n[1]; m.offset++ {
			i, ok := slices.BinarySearchFunc(q.open, m.offset, compareOffset)
			if !ok {
				q.open = slices.Insert(q.open, i, m)
			} else {
				if q.open[i].done {
					q.done--
				}
				q.open[i] = m
			}
		}
	}

	// Only the leader needs the heap of times, so Advance builds it.
	q.undated = true
	return nil
}

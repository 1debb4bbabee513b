package pop

import (
	"slices"

	"rmq/internal/broker/core/clients"
)

// Position returns the progress of the group.
func (q *Queue) Position() clients.Position {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := clients.Position{Next: q.next}
	for i := range q.open {
		if !q.open[i].done {
			p.Open = append(p.Open, q.open[i].offset)
		}
	}
	return p
}

// Place replaces the progress of the group. The open messages of p are due at once, and count as never delivered.
// Turn must be held.
func (q *Queue) Place(p clients.Position) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.clear(p.Next)
	for _, offset := range p.Open {
		q.open = append(q.open, message{offset: offset})
	}
	q.undated = true

	all := func(yield func(m *message) bool) {
		for i := range q.open {
			if !yield(&q.open[i]) {
				return
			}
		}
	}
	q.line(q.appendOpen([]byte("x\n"), all))
}

// Reopen makes an acknowledged message due at once, as if it had never been delivered. It leaves any other message
// alone. Turn must be held.
func (q *Queue) Reopen(offset int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.acknowledged(offset) {
		return
	}

	i, listed := slices.BinarySearchFunc(q.open, offset, compareOffset)
	if listed {
		q.open[i] = message{offset: offset}
		q.done--
	} else {
		q.open = slices.Insert(q.open, i, message{offset: offset})
	}
	q.undated = true

	reopened := func(yield func(m *message) bool) {
		yield(&q.open[i])
	}
	q.line(q.appendOpen(nil, reopened))
}

// Acknowledged reports whether the group is done with a message: it has acknowledged, skipped or given it up.
func (q *Queue) Acknowledged(offset int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.acknowledged(offset)
}

// acknowledged is Acknowledged with q.mu held.
func (q *Queue) acknowledged(offset int64) bool {
	return offset < q.next && q.find(offset) == nil
}

// Tally counts the open messages of a queue.
type Tally struct {
	Next     int64 // the first offset that was never delivered
	Low      int64 // the first that is not acknowledged
	Visible  int64 // the first that a pop could get now; Next if no open message is due
	Open     int64
	InFlight int64 // open messages that are invisible
	Retrying int64 // open messages with a delivery that has ended without an acknowledgement
}

// Tally counts the open messages at now, in ms.
func (q *Queue) Tally(now int64) Tally {
	q.mu.Lock()
	defer q.mu.Unlock()

	t := Tally{
		Next:    q.next,
		Low:     q.low(),
		Visible: q.next,
	}
	for i := range q.open {
		m := &q.open[i]
		if m.done {
			continue
		}
		t.Open++

		// Only the leader calls Advance, so the time decides too.
		failures := m.times
		due := m.ready || m.holder == nobody && m.due <= now
		if due {
			t.Visible = min(t.Visible, m.offset)
		} else {
			t.InFlight++
			failures--
		}
		if failures > 0 {
			t.Retrying++
		}
	}
	return t
}

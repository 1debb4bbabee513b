package pop

import (
	"encoding/hex"
	"fmt"
	"strconv"
)

// A group may have a million lite topics. One without open messages rests: the table keeps only its next offset, and no
// [Queue].

// LiteID identifies a lite topic within its parent.
type LiteID = [16]byte

// parent is a group and the topic whose lite topics it consumes.
type parent struct{ group, topic string }

// IsLite reports whether the key names a lite topic.
func (k Key) IsLite() bool {
	return k.Lite != LiteID{}
}

// Position returns the first offset that a group has not acknowledged in a lite topic.
// ok is false if the group has not begun there.
func (t *Table) Position(k Key) (offset int64, ok bool) {
	t.mu.RLock()
	q := t.queues[k]
	offset, ok = t.resting[parent{k.Group, k.Topic}][k.Lite]
	t.mu.RUnlock()

	if q != nil {
		return q.Low(), true
	}
	return offset, ok
}

// Enter returns the queue of a lite topic with its Turn held. A new one begins at the first message.
func (t *Table) Enter(k Key) *Queue {
	for {
		q, _ := t.make(k, 0)
		q.Turn.Lock()
		q.mu.Lock()
		gone := q.removed || q.rests
		q.mu.Unlock()
		if !gone {
			return q
		}
		// The queue left the table after make returned it. Get its successor.
		q.Turn.Unlock()
	}
}

// Rest lets the queue of a lite topic rest, unless it has open messages or is in use.
func (q *Queue) Rest() {
	if !q.Turn.TryLock() {
		return
	}
	defer q.Turn.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.open) > 0 || q.removed || q.rests {
		return
	}
	q.rests = true

	t := q.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues[q.Key] != q {
		return
	}
	delete(t.queues, q.Key)
	// A new queue begins at 0, so that position need not be kept.
	if q.next > 0 {
		t.restingOf(parent{q.Group, q.Topic})[q.Lite] = q.next
	}
}

// restingOf returns the positions of a group. t.mu must be held for writing.
func (t *Table) restingOf(p parent) map[LiteID]int64 {
	if t.resting[p] == nil {
		t.resting[p] = map[LiteID]int64{}
	}
	return t.resting[p]
}

// Resting returns the number of lite topics that rest, for each group and topic.
func (t *Table) Resting() map[Key]int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	counts := map[Key]int{}
	for p, positions := range t.resting {
		k := Key{Group: p.group, Topic: p.topic}
		counts[k] = len(positions)
	}
	return counts
}

// pruneStep is the number of positions after which Prune lets others use the table.
const pruneStep = 1024

// Prune forgets the positions of a group for which gone returns true.
// It notes no change: every node prunes for itself.
func (t *Table) Prune(group, topic string, gone func(id LiteID, next int64) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := parent{group, topic}
	positions := t.resting[p]
	n := 0
	for id, next := range positions {
		if gone(id, next) {
			delete(positions, id)
		}
		n++
		if n%pruneStep == 0 {
			// Let other callers use the table.
			t.mu.Unlock()
			t.mu.Lock()
		}
	}

	if len(t.resting[p]) == 0 {
		delete(t.resting, p)
	}
}

// removeResting forgets the positions of the groups and topics for which match returns true.
func (t *Table) removeResting(match func(k Key) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range t.resting {
		if match(Key{Group: p.group, Topic: p.topic}) {
			delete(t.resting, p)
			t.note(fmt.Appendf(nil, "R %s %s\n", p.group, p.topic))
		}
	}
}

// appendResting appends the lines of all positions. t.mu must be held.
func (t *Table) appendResting(dst []byte) []byte {
	for p, positions := range t.resting {
		dst = fmt.Appendf(dst, "P %s %s\n", p.group, p.topic)
		for id, next := range positions {
			dst = append(dst, "p "...)
			dst = hex.AppendEncode(dst, id[:])
			dst = append(dst, ' ')
			dst = strconv.AppendInt(dst, next, 10)
			dst = append(dst, '\n')
		}
	}
	return dst
}

// parseLiteID parses an id in hexadecimal digits.
func parseLiteID(text string) (id LiteID, err error) {
	if len(text) != hex.EncodedLen(len(id)) {
		return id, fmt.Errorf("the lite topic has %d digits, want %d", len(text), hex.EncodedLen(len(id)))
	}
	_, err = hex.Decode(id[:], []byte(text))
	return id, err
}

// readResting applies a p line, split into its fields, to the positions of p.
func (t *Table) readResting(p parent, f []string) error {
	if len(f) != 3 {
		return fmt.Errorf("%d fields, want 3", len(f))
	}
	id, err := parseLiteID(f[1])
	if err != nil {
		return err
	}
	next, err := strconv.ParseInt(f[2], 10, 64)
	if err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.restingOf(p)[id] = next
	return nil
}

// readParent reads the line that begins the positions of a group, or removes them.
func (t *Table) readParent(f []string) (parent, error) {
	if len(f) != 3 {
		return parent{}, fmt.Errorf("%d fields, want 3", len(f))
	}
	p := parent{f[1], f[2]}
	if f[0] == "R" {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.resting, p)
	}
	return p, nil
}

//go:build drills

package failover

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// The kinds of violations.
const (
	twoMasters    = "two masters"
	ackedLost     = "acknowledged and lost"
	deliveredLost = "delivered and lost"
	storedTwice   = "stored twice"
)

// sighting is a message at an offset of the only queue. No two sends have the same body.
type sighting struct {
	offset int64
	body   string
}

// ack is a response SEND_OK.
type ack struct {
	sighting
	master         string // from the message id, because a slave forwards
	sent, received time.Time
}

// history records what clients saw. Safe for concurrent use.
type history struct {
	mu        sync.Mutex
	acks      []ack
	delivered []sighting
}

func (h *history) addAck(a ack) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.acks = append(h.acks, a)
}

func (h *history) addDelivery(s sighting) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.delivered = append(h.delivered, s)
}

// ackedSince counts the messages sent after a time that a master has acknowledged; "" is any master.
func (h *history) ackedSince(since time.Time, master string) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range slices.Backward(h.acks) {
		if a.received.Before(since) {
			break
		}
		if a.sent.After(since) && (master == "" || a.master == master) {
			n++
		}
	}
	return n
}

// audit compares the history with the final queue, after the load has ended. It returns the first violation of each kind,
// and how often the master changed.
//
// All sends go to one queue. Two masters that acknowledge independently therefore give out an offset twice, or one gives
// out an offset below one that was acknowledged before the send began.
func (h *history) audit(queue map[int64]string) (violations map[string]string, changes int) {
	violations = map[string]string{}
	report := func(kind, format string, args ...any) {
		if violations[kind] == "" {
			violations[kind] = fmt.Sprintf(format, args...)
		}
	}

	slices.SortFunc(h.acks, func(a, b ack) int { return cmp.Compare(a.offset, b.offset) })
	var lastSent ack // of those with lower offsets
	for i, a := range h.acks {
		if queue[a.offset] != a.body {
			report(ackedLost, "%v; the queue has %q", a, queue[a.offset])
		}
		if a.received.Before(lastSent.sent) {
			report(twoMasters, "%v, and later %v", a, lastSent)
		}
		if a.sent.After(lastSent.sent) {
			lastSent = a
		}
		if i > 0 && a.offset == h.acks[i-1].offset {
			report(twoMasters, "%v, and %v", h.acks[i-1], a)
		}
		if i > 0 && a.master != h.acks[i-1].master {
			changes++
		}
	}

	for _, s := range h.delivered {
		if queue[s.offset] != s.body {
			report(deliveredLost, "%q at offset %d; the queue has %q", s.body, s.offset, queue[s.offset])
		}
	}
	offsets := map[string]int64{}
	for offset, body := range queue {
		if other, ok := offsets[body]; ok {
			report(storedTwice, "%q at offsets %d and %d", body, other, offset)
		}
		offsets[body] = offset
	}
	return violations, changes
}

func (a ack) String() string {
	return fmt.Sprintf("%s acknowledged %q as offset %d at %s", a.master, a.body, a.offset, a.received.Format(time.StampMilli))
}

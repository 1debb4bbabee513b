package ledger

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// History records what the senders and consumer groups of a test saw. The zero value is empty. Safe for concurrent use;
// the functions that its methods take run under its lock.
type History struct {
	mu        sync.Mutex
	messages  []*Message // in the order of their sends
	byID      map[string]*Message
	delivered map[string][]*Delivery // by the ID of the message
}

// Found has all copies in a store, by the ID of their message.
type Found map[string][]Copy

// Add adds a copy.
func (f Found) Add(id string, c Copy) { f[id] = append(f[id], c) }

// Send records a message. Another send of the same ID only allows one more copy.
func (h *History) Send(m Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if first := h.byID[m.ID]; first != nil {
		first.Repeats = min(first.Repeats, Unlimited-1) + 1
		return
	}
	if h.byID == nil {
		h.byID = map[string]*Message{}
	}
	h.byID[m.ID] = &m
	h.messages = append(h.messages, &m)
}

// Update calls change with the record of a message, and reports whether there is one.
func (h *History) Update(id string, change func(*Message)) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	m := h.byID[id]
	if m != nil {
		change(m)
	}
	return m != nil
}

// Ack records that a send was acknowledged. It panics for an unknown ID, whose loss no audit would find.
func (h *History) Ack(id string) {
	if !h.Update(id, func(m *Message) { m.Response = Acknowledged }) {
		panic("BUG: " + id + " is acknowledged and was not sent")
	}
}

// Count returns the number of messages, and of the acknowledged ones.
func (h *History) Count() (sent, acked int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.messages {
		if m.Response == Acknowledged {
			acked++
		}
	}
	return len(h.messages), acked
}

// Receipt changes the record of a delivery, when its consumer renews or acknowledges it.
type Receipt func(change func(*Delivery))

// Deliver records a delivery. Arrived defaults to now, and Taken to Arrived.
func (h *History) Deliver(id string, d Delivery) Receipt {
	h.mu.Lock()
	defer h.mu.Unlock()
	d.Arrived = cmp.Or(d.Arrived, time.Now())
	d.Taken = cmp.Or(d.Taken, d.Arrived)
	if h.delivered == nil {
		h.delivered = map[string][]*Delivery{}
	}
	h.delivered[id] = append(h.delivered[id], &d)
	return func(change func(*Delivery)) {
		h.mu.Lock()
		defer h.mu.Unlock()
		change(&d)
	}
}

// Deliveries returns copies of the deliveries of a message to a group, in the order in which brokers took them.
func (h *History) Deliveries(group, id string) []*Delivery {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.deliveries(group, id)
}

func (h *History) deliveries(group, id string) (all []*Delivery) {
	for _, d := range h.delivered[id] {
		if d.Group == group {
			all = append(all, new(*d))
		}
	}
	slices.SortStableFunc(all, func(a, b *Delivery) int { return a.Taken.Compare(b.Taken) })
	return all
}

// Audit judges a store that was read to its end. A message that is still on its way counts as [Missing].
func (h *History) Audit(found Found) (v Violations) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.messages {
		copies := found[m.ID]
		v = append(v, m.Audit(copies...)...)
		if m.Batch != "" && len(copies) != len(found[m.Batch]) {
			v.add(Torn, m.ID, "%d copies, and %d of %s", len(copies), len(found[m.Batch]), m.Batch)
		}
	}
	for id, copies := range found {
		if h.byID[id] == nil {
			v.add(Phantom, id, "%d copies", len(copies))
		}
	}
	for id, all := range h.delivered {
		for _, d := range all {
			if d.Place != (Place{}) && !slices.ContainsFunc(found[id], func(c Copy) bool { return c.Place == d.Place }) {
				v.add(Withdrawn, id, "%s got it from %+v", d.Group, d.Place)
			}
		}
	}
	return append(v, h.forks()...)
}

// forks finds two leaders that acknowledge independently. They give out an offset twice, or one gives out an offset
// below one that was acknowledged before the send began.
func (h *History) forks() (v Violations) {
	queues := map[string][]*Message{}
	for _, m := range h.messages {
		if m.owed() && m.Place != (Place{}) {
			queues[m.Place.Queue] = append(queues[m.Place.Queue], m)
		}
	}
	for _, all := range queues {
		slices.SortStableFunc(all, func(a, b *Message) int { return cmp.Compare(a.Place.Offset, b.Place.Offset) })
		lastSent := all[0] // of those with lower offsets
		for i, m := range all[1:] {
			switch {
			case m.Place.Offset == all[i].Place.Offset:
				v.add(Forked, m.ID, "%+v at %s, as %s", m.Place, m.Responded.Format(clock), all[i].ID)
			case m.Responded.Before(lastSent.Sent):
				v.add(Forked, m.ID, "%+v at %s, and later %s got %+v", m.Place, m.Responded.Format(clock), lastSent.ID, lastSent.Place)
			}
			if m.Sent.After(lastSent.Sent) {
				lastSent = m
			}
		}
	}
	return v
}

// AuditGroup judges the deliveries to a consumer group. The group must have finished each message that a store must
// have, and each one in found, which may be nil.
func (h *History) AuditGroup(group string, found Found) (v Violations) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.messages {
		all := h.deliveries(group, m.ID)
		finished := false
		for i, d := range all {
			finished = finished || d.Finished
			m.seen(&v, "delivered to "+group, d.Arrived)
			if kind := d.Breaks(all[:i]...); kind != "" {
				v.add(kind, m.ID, "deliveries to %s: %v", group, all)
			}
		}
		if !finished && (m.owed() || len(found[m.ID]) > 0) {
			v.add(Skipped, m.ID, "deliveries to %s: %v", group, all)
		}
	}
	for id := range h.delivered {
		if h.byID[id] == nil && len(h.deliveries(group, id)) > 0 {
			v.add(Phantom, id, "delivered to %s", group)
		}
	}
	return v
}

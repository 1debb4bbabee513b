package ledger

import (
	"slices"
	"sync"
)

// Tally checks that every consumer group receives every acknowledged message, while they pass. It forgets messages once all
// groups have them, so its memory is bounded however long a load lasts. Safe for concurrent use.
//
// Sender s of n numbers its messages s, s+n, s+2n and so on.
type Tally struct {
	groups  int
	most    int // open pages of a sender
	senders []tallySender
}

const (
	pageMessages = 1 << 16
	// tallyPages bounds the open pages of all senders and groups: 16 MiB, for a lag of 67 million messages.
	tallyPages = 1024
)

type tallySender struct {
	mu      sync.Mutex
	first   int64 // the number of pages[0]; earlier ones are closed
	pages   []*page
	acked   int64   // in closed pages
	missing []int64 // in closed pages, by group
	gaveUp  bool    // a page was closed to bound the memory
}

type pageBits [pageMessages / 64]uint64

func (b *pageBits) has(i int64) bool { return b[i>>6]>>(i&63)&1 == 1 }
func (b *pageBits) set(i int64)      { b[i>>6] |= 1 << (i & 63) }

// page has consecutive messages of one sender.
type page struct {
	answered, acked int64
	isAcked         pageBits
	received        []pageBits // by group
	matched         []int64    // acknowledged and received, by group
}

// NewTally returns an empty tally.
func NewTally(senders, groups int) *Tally {
	t := &Tally{groups: groups, most: max(4, tallyPages/senders/groups), senders: make([]tallySender, senders)}
	for i := range t.senders {
		t.senders[i].missing = make([]int64, groups)
	}
	return t
}

// on calls f with the page of a message and its place there, unless that page is closed.
func (t *Tally) on(seq int64, f func(p *page, i int64)) {
	s := &t.senders[seq%int64(len(t.senders))]
	n := seq / int64(len(t.senders))
	s.mu.Lock()
	defer s.mu.Unlock()
	for n/pageMessages >= s.first+int64(len(s.pages)) {
		if len(s.pages) == t.most {
			s.gaveUp = true
			s.closeOldest()
		}
		s.pages = append(s.pages, &page{received: make([]pageBits, t.groups), matched: make([]int64, t.groups)})
	}
	if at := n/pageMessages - s.first; at >= 0 {
		f(s.pages[at], n%pageMessages)
	}
	for len(s.pages) > 0 && s.pages[0].complete() {
		s.closeOldest()
	}
}

func (p *page) complete() bool {
	return p.answered >= pageMessages && !slices.ContainsFunc(p.matched, func(n int64) bool { return n < p.acked })
}

func (s *tallySender) closeOldest() {
	p := s.pages[0]
	s.acked += p.acked
	for g, n := range p.matched {
		s.missing[g] += p.acked - n
	}
	s.pages[0] = nil
	s.pages = s.pages[1:]
	s.first++
}

// Answered records the outcome of a send, once for each message.
func (t *Tally) Answered(seq int64, acked bool) {
	t.on(seq, func(p *page, i int64) {
		p.answered++
		if !acked {
			return
		}
		p.acked++
		p.isAcked.set(i)
		for g := range p.received {
			if p.received[g].has(i) {
				p.matched[g]++
			}
		}
	})
}

// Received records a delivery, which may come before the acknowledgement. It reports whether it is the first to this group.
func (t *Tally) Received(group int, seq int64) (first bool) {
	t.on(seq, func(p *page, i int64) {
		if first = !p.received[group].has(i); first {
			p.received[group].set(i)
			if p.isAcked.has(i) {
				p.matched[group]++
			}
		}
	})
	return first
}

// Close returns the acknowledged messages, and for each group those among them that it has not received. gaveUp is set if a
// group was so far behind that the tally stopped waiting: its missing messages may have come later.
func (t *Tally) Close() (acked int64, missing []int64, gaveUp bool) {
	missing = make([]int64, t.groups)
	for i := range t.senders {
		s := &t.senders[i]
		s.mu.Lock()
		for len(s.pages) > 0 {
			s.closeOldest()
		}
		acked += s.acked
		for g, n := range s.missing {
			missing[g] += n
		}
		gaveUp = gaveUp || s.gaveUp
		s.mu.Unlock()
	}
	return acked, missing, gaveUp
}

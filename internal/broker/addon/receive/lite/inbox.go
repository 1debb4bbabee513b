package lite

import "slices"

// Waiter is a request that waits for news.
type Waiter interface {
	// Wake is called once, without a lock held. It must not block.
	Wake()
}

// inbox has the lite topics in which a client may find messages, oldest news first, and the client's requests that wait
// for more. So a request looks only at lite topics with news, however many the client subscribes to.
type inbox struct {
	// open is false until a request comes. A closed inbox takes no news, so nodes that do not lead have none.
	open    bool
	news    []ID
	listed  map[ID]struct{} // those in news
	waiting []Waiter
}

// add notes news, once for each lite topic.
func (b *inbox) add(id ID) {
	if _, listed := b.listed[id]; listed || !b.open {
		return
	}
	if b.listed == nil {
		b.listed = map[ID]struct{}{}
	}
	b.listed[id] = struct{}{}
	b.news = append(b.news, id)
}

// take removes the oldest news.
func (b *inbox) take() (id ID, ok bool) {
	if len(b.news) == 0 {
		return id, false
	}
	id = b.news[0]
	b.news = b.news[1:]
	delete(b.listed, id)
	if len(b.news) == 0 {
		// Free both: a backlog may have made them large.
		b.news = nil
		b.listed = nil
	}
	return id, true
}

// wakeOne moves the oldest request to woken, if there is news for it.
func (b *inbox) wakeOne(woken []Waiter) []Waiter {
	if len(b.news) == 0 || len(b.waiting) == 0 {
		return woken
	}
	woken = append(woken, b.waiting[0])
	b.waiting = slices.Delete(b.waiting, 0, 1)
	return woken
}

// close drops the news, and moves all requests to woken.
func (b *inbox) close(woken []Waiter) []Waiter {
	woken = append(woken, b.waiting...)
	*b = inbox{}
	return woken
}

// Reader names the inbox of a request.
type Reader struct {
	Binding
	Client   string
	Wildcard bool // the members of the group share one inbox, for all lite topics
}

// inbox returns the inbox of r, nil if there is none. s.mu must be held.
func (s *Subscriptions) inbox(r Reader) *inbox {
	g := s.group(r.Binding)
	switch {
	case g == nil:
		return nil
	case r.Wildcard:
		return &g.all
	case g.members[r.Client] == nil:
		return nil
	}
	return &g.members[r.Client].inbox
}

// Attend opens the inbox of a client that requests messages over conn.
// It returns true for a wildcard inbox that was closed: the caller then announces every lite topic with messages for
// the group.
func (s *Subscriptions) Attend(r Reader, conn any) (empty bool) {
	s.mu.Lock()
	defer s.unlock()

	m := s.member(r.Binding, r.Client)
	m.seen = s.clock()
	m.conn = conn

	g := s.group(r.Binding)
	if !r.Wildcard && g.all.open {
		// The group is no longer a wildcard group.
		s.woken = g.all.close(s.woken)
	}

	b := s.inbox(r)
	if b.open {
		return false
	}
	b.open = true
	if r.Wildcard {
		return true
	}
	for id := range m.topics {
		b.add(id)
	}
	return false
}

// Take returns the lite topic with the oldest news for a client.
func (s *Subscriptions) Take(r Reader) (id ID, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	b := s.inbox(r)
	if b == nil {
		return id, false
	}
	for {
		// Skip the news of subscriptions that have ended.
		id, ok = b.take()
		if !ok || r.Wildcard || s.group(r.Binding).members[r.Client].has(id) {
			return id, ok
		}
	}
}

// maxWaiting bounds the requests that wait at one inbox.
const maxWaiting = 10_000

// Wait keeps w until there is news for it. If waits is false, the inbox is full or the caller has to look again now.
func (s *Subscriptions) Wait(r Reader, w Waiter) (waits, full bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	b := s.inbox(r)
	if b == nil || !b.open || len(b.news) > 0 {
		return false, false
	}
	if len(b.waiting) >= maxWaiting {
		return false, true
	}
	b.waiting = append(b.waiting, w)
	return true, false
}

// Leave takes w out of the requests that wait. It returns false if w has been woken.
func (s *Subscriptions) Leave(r Reader, w Waiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	b := s.inbox(r)
	if b == nil {
		return false
	}
	n := len(b.waiting)
	b.waiting = slices.DeleteFunc(b.waiting, func(other Waiter) bool {
		return other == w
	})
	return len(b.waiting) < n
}

// Gave records the attempt with which a client got messages. Clients repeat an attempt until they have its answer.
func (s *Subscriptions) Gave(r Reader, attempt string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.member(r.Binding, r.Client).attempt = attempt
}

// MayRepeat reports whether a client may already have got messages with this attempt, from this node or from an earlier
// leader.
func (s *Subscriptions) MayRepeat(r Reader, attempt string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.inbox(r)
	m := s.member(r.Binding, r.Client)
	firstRequest := m.conn == nil || b == nil || !b.open
	return m.attempt == attempt || firstRequest
}

// Pass wakes the next request if the caller has left news in the inbox.
func (s *Subscriptions) Pass(r Reader) {
	s.mu.Lock()
	defer s.unlock()
	if b := s.inbox(r); b != nil {
		s.woken = b.wakeOne(s.woken)
	}
}

// Announce notes news of lite topics for their subscribers in one group, or in all if to.Group is "".
func (s *Subscriptions) Announce(to Binding, ids ...ID) {
	s.mu.Lock()
	defer s.unlock()

	if to.Group != "" {
		if g := s.group(to); g != nil {
			s.announce(g, ids)
		}
		return
	}
	for _, g := range s.topics[to.Topic] {
		s.announce(g, ids)
	}
}

// announce is Announce for one group. The caller holds s.mu, and releases it with unlock to wake the requests.
func (s *Subscriptions) announce(g *group, ids []ID) {
	for _, id := range ids {
		g.all.add(id)
		for _, m := range g.subscribers[id].members {
			m.inbox.add(id)
			s.woken = m.inbox.wakeOne(s.woken)
		}
	}
	s.woken = g.all.wakeOne(s.woken)
}

// CloseInboxes drops the news of the groups for which match returns true, and wakes their requests.
// The next request of a client looks at all its lite topics once.
func (s *Subscriptions) CloseInboxes(match func(Binding) bool) {
	s.mu.Lock()
	defer s.unlock()
	for g := range s.groups() {
		if match(g.Binding) {
			s.closeInboxes(g)
		}
	}
}

// closeInboxes is CloseInboxes for one group. The caller holds s.mu, and releases it with unlock.
func (s *Subscriptions) closeInboxes(g *group) {
	s.woken = g.all.close(s.woken)
	for _, m := range g.members {
		s.woken = m.inbox.close(s.woken)
	}
}

// unlock releases the lock, then wakes the requests that were chosen under it.
func (s *Subscriptions) unlock() {
	woken := s.woken
	s.woken = nil
	s.mu.Unlock()
	for _, w := range woken {
		w.Wake()
	}
}

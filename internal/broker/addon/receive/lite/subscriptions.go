package lite

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"
)

// Binding is a consumer group and the parent topic whose lite topics it consumes.
type Binding struct{ Group, Topic string }

// Subscriptions has the lite topics of each client, and the news for it.
// Every change is a line of text, see [Subscriptions.Changes], so that another leader can take over without waiting for
// the clients.
// Safe for concurrent use.
type Subscriptions struct {
	changed func() // called after each change, under the lock
	clock   func() time.Time

	mu      sync.Mutex
	topics  map[string]map[string]*group // by the parent topic, then by the name of the group
	count   int                          // of pairs of a client and a lite topic
	clients int
	lines   []byte   // the changes since the last call of Changes
	woken   []Waiter // the requests that unlock will wake
}

// group is the members of a [Binding].
type group struct {
	Binding
	members     map[string]*member
	subscribers map[ID]subscribers
	all         inbox // for a wildcard group
}

// subscribers are the members that consume one lite topic.
type subscribers struct {
	name    string
	members []*member
}

// member is one client.
type member struct {
	id      string
	topics  map[ID]struct{}
	recent  map[ID]time.Time // when it added or removed single lite topics, within the last [crossing]
	seen    time.Time
	conn    any    // of its last request
	attempt string // of its last request that got messages
	inbox   inbox
}

func (m *member) has(id ID) bool {
	_, ok := m.topics[id]
	return ok
}

// crossing is the time for which a single change overrides a client's complete set. Clients send their set every 30 s,
// from another thread than the one that subscribes, so a set may be older than a change that arrived before it.
const crossing = 10 * time.Second

// NewSubscriptions returns an empty table. changed must not block.
func NewSubscriptions(clock func() time.Time, changed func()) *Subscriptions {
	return &Subscriptions{
		changed: changed,
		clock:   clock,
		topics:  map[string]map[string]*group{},
	}
}

// group returns the group of b, nil if it has no members. s.mu must be held.
func (s *Subscriptions) group(b Binding) *group {
	return s.topics[b.Topic][b.Group]
}

// groups yields the groups of all parents. s.mu must be held.
func (s *Subscriptions) groups() iter.Seq[*group] {
	return func(yield func(*group) bool) {
		for _, groups := range s.topics {
			for _, g := range groups {
				if !yield(g) {
					return
				}
			}
		}
	}
}

// member returns a client, and creates it and its group if they are new.
func (s *Subscriptions) member(b Binding, client string) *member {
	g := s.group(b)
	if g == nil {
		g = &group{
			Binding:     b,
			members:     map[string]*member{},
			subscribers: map[ID]subscribers{},
		}
		if s.topics[b.Topic] == nil {
			s.topics[b.Topic] = map[string]*group{}
		}
		s.topics[b.Topic][b.Group] = g
	}

	m := g.members[client]
	if m == nil {
		m = &member{
			id:     client,
			topics: map[ID]struct{}{},
			recent: map[ID]time.Time{},
			seen:   s.clock(),
		}
		g.members[client] = m
		s.clients++
	}
	return m
}

// Request is a change of the lite topics of one client.
type Request struct {
	Binding
	Client string
	Conn   any // where the client gets notices
	Names  []string

	Exclusive bool
	Quota     int // lite topics of one client; below 0: any number
	Limit     int // subscriptions of all clients together
}

// Loss is a lite topic that a client has lost to another one of an exclusive group.
type Loss struct {
	Client string
	Conn   any // nil: the client has not reached this node yet
	Name   string
}

// QuotaError reports that a request would exceed a limit on subscriptions. Nothing was changed.
type QuotaError struct{ text string }

func (e *QuotaError) Error() string { return e.text }

// admit checks that m may have more lite topics.
func (s *Subscriptions) admit(r *Request, m *member, more int) error {
	switch {
	case more <= 0:
		return nil
	case r.Quota >= 0 && len(m.topics)+more > r.Quota:
		return &QuotaError{fmt.Sprintf("the client would have %d lite topics, the limit is %d: "+
			"unsubscribe some, or raise lite.sub.client.quota of consumer group %s",
			len(m.topics)+more, r.Quota, r.Group)}
	case s.count+more > r.Limit:
		return &QuotaError{fmt.Sprintf("the broker would have %d subscriptions to lite topics, "+
			"the limit is %d (maxLiteSubscriptionCount)",
			s.count+more, r.Limit)}
	}
	return nil
}

// visit records the time and connection of a request, and returns its group and client.
func (s *Subscriptions) visit(r *Request) (*group, *member) {
	m := s.member(r.Binding, r.Client)
	m.seen = s.clock()
	m.conn = r.Conn
	return s.group(r.Binding), m
}

// idsOf returns the names by their IDs.
func idsOf(names []string) map[ID]string {
	ids := make(map[ID]string, len(names))
	for _, name := range names {
		ids[IDOf(name)] = name
	}
	return ids
}

// Add subscribes to lite topics. In an exclusive group it takes them from the other members.
// Their messages are not announced: the caller may want to move the group's position first.
func (s *Subscriptions) Add(r *Request) (lost []Loss, err error) {
	wanted := idsOf(r.Names)
	s.mu.Lock()
	defer s.mu.Unlock()

	g, m := s.visit(r)
	maps.DeleteFunc(wanted, func(id ID, _ string) bool {
		return m.has(id)
	})
	if err := s.admit(r, m, len(wanted)); err != nil {
		return nil, err
	}

	for id, name := range wanted {
		for r.Exclusive && len(g.subscribers[id].members) > 0 {
			other := g.subscribers[id].members[0]
			s.unsubscribe(g, other, id)
			s.note(opRemove, g, other, name)
			other.recent[id] = m.seen
			lost = append(lost, Loss{other.id, other.conn, name})
		}
		s.subscribe(g, m, id, name)
		s.note(opAdd, g, m, name)
		m.recent[id] = m.seen
	}
	return lost, nil
}

// Remove unsubscribes from lite topics, and returns those that the client had.
func (s *Subscriptions) Remove(r *Request) (had []ID) {
	ids := idsOf(r.Names)
	s.mu.Lock()
	defer s.mu.Unlock()

	g, m := s.visit(r)
	for id, name := range ids {
		if m.has(id) {
			s.unsubscribe(g, m, id)
			s.note(opRemove, g, m, name)
			m.recent[id] = m.seen
			had = append(had, id)
		}
	}
	return had
}

// Replace makes r.Names the client's whole set, and returns the new lite topics. In an exclusive group it takes none
// from other members: the client has missed the notice that it lost them, so they are returned as lost.
func (s *Subscriptions) Replace(r *Request) (added []ID, lost []Loss, err error) {
	wanted := idsOf(r.Names)
	s.mu.Lock()
	defer s.mu.Unlock()

	// The set may be older than a recent single change, so those lite topics stay as they are. See crossing.
	g, m := s.visit(r)
	settled := func(id ID) bool {
		return m.seen.Sub(m.recent[id]) >= crossing
	}
	var stale []ID
	for id := range m.topics {
		if _, ok := wanted[id]; !ok && settled(id) {
			stale = append(stale, id)
		}
	}
	for id, name := range wanted {
		switch {
		case m.has(id):
		case r.Exclusive && len(g.subscribers[id].members) > 0:
			lost = append(lost, Loss{m.id, m.conn, name})
		case settled(id):
			added = append(added, id)
		}
	}

	// Check the limits first, so that a refused request changes no subscription.
	if err := s.admit(r, m, len(added)-len(stale)); err != nil {
		return nil, nil, err
	}
	for _, id := range stale {
		// The note comes first: the name is dropped with the last subscriber.
		s.note(opRemove, g, m, g.subscribers[id].name)
		s.unsubscribe(g, m, id)
	}
	for _, id := range added {
		s.subscribe(g, m, id, wanted[id])
		s.note(opAdd, g, m, wanted[id])
	}
	return added, lost, nil
}

// subscribe gives m a lite topic. It checks no limit and notes no line. s.mu must be held.
func (s *Subscriptions) subscribe(g *group, m *member, id ID, name string) {
	if m.has(id) {
		return
	}
	m.topics[id] = struct{}{}
	g.subscribers[id] = subscribers{name, append(g.subscribers[id].members, m)}
	s.count++
}

// unsubscribe takes a lite topic from m. It notes no line. s.mu must be held.
func (s *Subscriptions) unsubscribe(g *group, m *member, id ID) {
	if !m.has(id) {
		return
	}
	delete(m.topics, id)
	s.count--

	left := g.subscribers[id]
	left.members = slices.DeleteFunc(left.members, func(other *member) bool {
		return other == m
	})
	if len(left.members) == 0 {
		delete(g.subscribers, id)
		return
	}
	g.subscribers[id] = left
}

// forget removes a client, and its group with the last one.
func (s *Subscriptions) forget(g *group, m *member) {
	for id := range m.topics {
		s.unsubscribe(g, m, id)
	}
	s.woken = m.inbox.close(s.woken)
	delete(g.members, m.id)
	s.clients--
	if len(g.members) > 0 {
		return
	}

	s.woken = g.all.close(s.woken)
	delete(s.topics[g.Topic], g.Group)
	if len(s.topics[g.Topic]) == 0 {
		delete(s.topics, g.Topic)
	}
}

// Drop removes the clients for which match returns true, and tidies the others.
// seen is the time of a client's last request.
func (s *Subscriptions) Drop(match func(b Binding, client string, seen time.Time) bool) {
	s.mu.Lock()
	defer s.unlock()

	now := s.clock()
	for g := range s.groups() {
		for _, m := range g.members {
			maps.DeleteFunc(m.recent, func(_ ID, at time.Time) bool {
				return now.Sub(at) >= crossing
			})
			// News of ended subscriptions piles up while a client sends no request. Its next one refills the inbox.
			if len(m.inbox.news) > 2*len(m.topics) {
				s.woken = m.inbox.close(s.woken)
			}
			if match(g.Binding, m.id, m.seen) {
				s.leave(g, m)
			}
		}
	}
}

// Forget removes one client.
func (s *Subscriptions) Forget(b Binding, client string) {
	s.mu.Lock()
	defer s.unlock()
	if g := s.group(b); g != nil && g.members[client] != nil {
		s.leave(g, g.members[client])
	}
}

// leave is forget with a line for the other nodes.
func (s *Subscriptions) leave(g *group, m *member) {
	if len(m.topics) > 0 {
		s.note(opForget, g, m, "")
	}
	s.forget(g, m)
}

// MaxClients bounds the clients of all groups together.
const MaxClients = 100_000

// HasRoom reports whether a client is known, or may be added.
func (s *Subscriptions) HasRoom(b Binding, client string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.group(b)
	known := g != nil && g.members[client] != nil
	return s.clients < MaxClients || known
}

// Len returns the numbers of clients and of their subscriptions.
func (s *Subscriptions) Len() (clients, subscriptions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clients, s.count
}

// Of returns the sorted lite topics of a client, and the time of its last request. ok is false for an unknown client.
func (s *Subscriptions) Of(b Binding, client string) (names []string, seen time.Time, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	g := s.group(b)
	if g == nil || g.members[client] == nil {
		return nil, seen, false
	}
	m := g.members[client]
	for id := range m.topics {
		names = append(names, g.subscribers[id].name)
	}
	slices.Sort(names)
	return names, m.seen, true
}

// Subscribers returns the members of a group that subscribe to a lite topic.
func (s *Subscriptions) Subscribers(b Binding, id ID) (clients []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.group(b); g != nil {
		for _, m := range g.subscribers[id].members {
			clients = append(clients, m.id)
		}
	}
	return clients
}

// Subscribed returns the lite topics that members of a group subscribe to.
func (s *Subscriptions) Subscribed(b Binding) []ID {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.group(b)
	if g == nil {
		return nil
	}
	ids := make([]ID, 0, len(g.subscribers))
	return slices.AppendSeq(ids, maps.Keys(g.subscribers))
}

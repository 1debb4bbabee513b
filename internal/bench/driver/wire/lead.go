package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/measure/results"
	"rmq/internal/wire/remoting"
)

// lead tracks the node that takes the messages of a group or a pair. As in a client, the node is looked up again once
// a request to it has failed, so an election costs a measurement as much as it costs a user and no more.
//
// Each search begins a new route. A route is the number of its search, counted from 1.
type lead struct {
	addr  atomic.Value // string
	route atomic.Int64 // counts the searches; 0: there was none
	bad   atomic.Int64 // the newest route on which something failed
	mu    sync.Mutex   // serializes searches
	ended bool         // see end; guarded by mu
}

// end makes all further searches fail. The load ends with a fault, and must not wait for the next leader.
func (l *lead) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

// found records the result of a search and begins a new route.
func (l *lead) found(addr string) {
	l.addr.Store(addr)
	l.route.Add(1)
}

// lost reports whether something has failed on this route or a newer one.
func (l *lead) lost(route int64) bool {
	return route > 0 && l.bad.Load() >= route
}

// lose records a failure on a route.
func (l *lead) lose(route int64) {
	for {
		bad := l.bad.Load()
		if bad >= route || l.bad.CompareAndSwap(bad, route) {
			return
		}
	}
}

// follows reports whether the connections move to a node that takes over.
func (s *session) follows() bool {
	return s.cluster.own != nil && len(s.cluster.own.Nodes) > 1 && len(s.cluster.more) == 0
}

// broker returns the address for the i-th connection: the brokers in turn, or the leader of the last search.
func (s *session) broker(i int) string {
	if s.follows() {
		return s.lead.addr.Load().(string)
	}
	return s.cluster.brokers[i%len(s.cluster.brokers)]
}

// leader returns the leader and the route to it. It waits for a new leader if something has failed on the last route.
func (s *session) leader(ctx context.Context) (addr string, route int64, err error) {
	l := &s.lead
	l.mu.Lock()
	defer l.mu.Unlock()

	from := l.addr.Load().(string)
	if !l.lost(l.route.Load()) {
		return from, l.route.Load(), nil
	}

	if l.ended {
		return "", 0, errors.New("the load has ended with a fault")
	}

	began := time.Now()
	leader, err := s.cluster.own.Leader(ctx)
	if err != nil {
		return "", 0, err
	}
	l.found(leader.Addr)
	s.tail.Load().moved()
	if s.cell.Event != nil && leader.Addr != from {
		detail := fmt.Sprintf("%s > %s", from, leader.Addr)
		s.cell.Event(results.EventLeader, detail, time.Since(began))
	}
	return leader.Addr, l.route.Load(), nil
}

// redial returns conns if they are all open and go to addr. Otherwise it dials as many new connections, all or none.
// The caller closes the old ones.
func (s *session) redial(ctx context.Context, addr string, conns []*remoting.Conn) ([]*remoting.Conn, error) {
	if !stale(addr, conns) {
		return conns, nil
	}
	fresh := make([]*remoting.Conn, len(conns))
	for i := range fresh {
		var err error
		if fresh[i], err = s.client.Dial(ctx, addr); err != nil {
			closeConns(fresh[:i]) // nothing was sent
			return nil, err
		}
	}
	return fresh, nil
}

// stale reports whether any of conns is closed or goes to another address than addr.
func stale(addr string, conns []*remoting.Conn) bool {
	for _, c := range conns {
		select {
		case <-c.Done():
			return true
		default:
			if c.RemoteAddr().String() != addr {
				return true
			}
		}
	}
	return false
}

func closeConns(conns []*remoting.Conn) {
	for _, c := range conns {
		_ = c.Close() // it cannot fail
	}
}

// follow waits for a leader once a request has failed, and connects this sender to it. If there is no leader, or it cannot
// be reached, the connections stay and the messages fail.
func (n *sender) follow() {
	if !n.s.lead.lost(n.route) {
		return
	}
	addr, route, err := n.s.leader(n.s.ctx)
	if err != nil {
		return
	}
	n.sockets.Poll(time.Time{}) // for the responses that have come meanwhile
	if slices.ContainsFunc(n.links, func(l *link) bool { return l.Err() != nil || l.addr != addr }) {
		links, err := n.dial(n.s.ctx, len(n.links), func(int) string { return addr })
		if err != nil {
			return
		}
		closeLinks(n.links)
		n.links = links
	}
	n.route = route
}

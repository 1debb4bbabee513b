// Package guests bounds the connections to a replication port that have not yet proven to come from a node.
package guests

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"
)

// Guests are the connections to a replication port whose peers have not yet proven who they are. Their number is
// bounded. At the bound, a new connection replaces the oldest one from the address that has the most. Connections from
// the addresses of nodes give way only if there are no others, so silent connections keep no node out.
//
// The zero value is ready. Safe for concurrent use.
type Guests struct {
	// Node reports whether an address belongs to a node. Addresses whose peers have proven themselves here count too.
	// It may be nil.
	Node func(netip.Addr) bool

	mu    sync.Mutex
	all   []*guest                // the oldest first
	nodes map[netip.Addr]struct{} // addresses from which a peer has proven itself
}

type guest struct {
	conn net.Conn
	from netip.Addr
}

// maxGuests bounds the unproven connections, and the remembered addresses of nodes.
const maxGuests = 64

// TooManyGuests is the logged reason for closing a connection in favour of a newer one. TooManyGuestsFix is the advice.
const (
	TooManyGuests    = "too many connections do not say who they are: the oldest are closed"
	TooManyGuestsFix = "keep strangers from the port"
)

// Greeting prepares the error of a failed greeting for the log. A timeout loses its port number, so that
// repeats have the same text and are logged once.
func Greeting(err error, patience time.Duration) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("it has not said who it is within %v", patience)
	}
	return err
}

// Admit registers a new connection. closed is the connection that was closed to make room for it, or nil. Call leave
// when the peer has proven itself, and when the connection ends; only the first call counts.
func (g *Guests) Admit(conn net.Conn) (leave func(proven bool), closed net.Conn) {
	me := &guest{conn: conn}
	if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		me.from = tcp.AddrPort().Addr().Unmap()
	}

	g.mu.Lock()
	if len(g.all) == maxGuests {
		i := g.first()
		closed = g.all[i].conn
		g.all = slices.Delete(g.all, i, i+1)
	}
	g.all = append(g.all, me)
	g.mu.Unlock()

	if closed != nil {
		_ = closed.Close() // its goroutine sees the error
	}

	return func(proven bool) {
		g.mu.Lock()
		defer g.mu.Unlock()

		i := slices.Index(g.all, me)
		if i < 0 {
			// The guest has left before, or was closed for a newer one.
			return
		}
		g.all = slices.Delete(g.all, i, i+1)
		if !proven {
			return
		}

		if g.nodes == nil || len(g.nodes) == maxGuests {
			g.nodes = map[netip.Addr]struct{}{}
		}
		g.nodes[me.from] = struct{}{}
	}, closed
}

// first returns the index of the guest that has to go first. The caller holds mu.
func (g *Guests) first() int {
	strangers := map[netip.Addr]int{}
	for _, o := range g.all {
		_, proven := g.nodes[o.from]
		isNode := proven || (g.Node != nil && g.Node(o.from))
		if !isNode {
			strangers[o.from]++
		}
	}

	worst := 0
	for i, o := range g.all {
		if strangers[o.from] > strangers[g.all[worst].from] {
			worst = i
		}
	}
	return worst
}

package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"rmq/replication/raftlog/internal/serverid"
)

// A member is the process that responds at its address in the log. If none does, it may have moved:
//
//	its new address is in     this node accepts it
//	this node's dLegerPeers   at once, so that a group without a leader can move
//	its own greeting only     once a leader has put that address into the log
//	a newer membership        at once: this node's log is out of date
//
// The origin proves that a process has the log of a member, but a copy of the directory has that too. So a process that
// has run at the same time as the member never takes its place.

const (
	// overlap is the time for which two processes must have run together. A response may arrive after its sender has ended.
	overlap = 500 * time.Millisecond
	// claimMemory is the silence after which a claim is forgotten. A rejected process dials several times a second.
	claimMemory = time.Minute
)

// whereabouts describe the sender of a greeting or its response. Releases up to 889325c2 send none.
type whereabouts struct {
	Process string `json:"process"`          // random, for each start
	Addr    string `json:"addr"`             // its own entry in its dLegerPeers
	Yours   string `json:"yours,omitempty"`  // the receiver's entry there
	Listed  string `json:"listed,omitempty"` // its address in its newest membership
	Index   uint64 `json:"index,omitempty"`  // of that membership
}

// sighting is the last response of a member to a greeting on the control lane.
type sighting struct {
	whereabouts
	dialed string
	at     time.Time
}

// claim is a process that calls under the name of a member, from another address.
type claim struct {
	name, addr  string
	first, last time.Time // of its calls
	moved       bool      // see hasMoved
	copied      bool      // the member has responded since first
}

// correction replaces the address of a member until this log has a membership with the index until.
type correction struct {
	addr  string
	until uint64
}

// addressBook has the evidence about addresses that is not in the log.
type addressBook struct {
	mu          sync.Mutex
	sightings   map[string]sighting   // by name
	corrections map[string]correction // by name
	claims      map[string]claim      // by process
}

func (b *addressBook) sighting(name string) sighting {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sightings[name]
}

func (b *addressBook) isCopy(process string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.claims[process].copied
}

// whereabouts returns those of this node, for the peer with this name.
func (n *Network) whereabouts(peer string) whereabouts {
	w := whereabouts{Process: n.process, Addr: n.o.Addr, Yours: n.o.Peers[peer]}
	w.Listed, w.Index = n.o.Listed(n.o.Name)
	return w
}

// listed returns the address of a member in the newest membership, or fallback if that has none.
func (n *Network) listed(name, fallback string) string {
	addr, index := n.o.Listed(name)
	n.book.mu.Lock()
	defer n.book.mu.Unlock()
	if c := n.book.corrections[name]; index < c.until {
		return c.addr
	}
	return cmp.Or(addr, fallback)
}

func (n *Network) sameOrigin(theirs *Lineage) bool {
	return theirs != nil && theirs.ID != "" && theirs.ID == n.o.Screen.Lineage(false).ID
}

// hasMoved reports whether a peer has a member's log, and another address than that log gives it. A node that was removed or
// replaced has the origin too, but is still at its old address.
func (n *Network) hasMoved(w whereabouts, theirs *Lineage) bool {
	return w.Listed != "" && w.Listed != w.Addr && n.sameOrigin(theirs)
}

// Dial opens a connection to a peer, wherever it is. addr serves for one that is not in the membership.
func (n *Network) Dial(ctx context.Context, id raft.ServerID, addr string, l lane) (net.Conn, HelloReply, error) {
	return n.locate(ctx, id, addr, l, true)
}

// locate is Dial. Only with search does it try the address in dLegerPeers after that in the log.
func (n *Network) locate(ctx context.Context, id raft.ServerID, addr string, l lane, search bool) (net.Conn, HelloReply, error) {
	name := serverid.Name(string(id))
	addr = n.listed(name, addr)
	c, reply, err := n.dialAt(ctx, id, addr, l)
	responded := err == nil || reply.Where.Process != ""

	if other := n.o.Peers[name]; !responded && search && other != "" && other != addr && name != n.o.Name {
		c2, reply2, err2 := n.dialAt(ctx, id, other, l)
		// Any copy of the log will do for a repair.
		responded = l == LaneRepair && n.sameOrigin(reply2.Lineage) ||
			n.hasMoved(reply2.Where, reply2.Lineage) && !n.book.isCopy(reply2.Where.Process)
		if responded {
			n.noteSighting(name, other, l, reply2.Where)
			return c2, reply2, err2
		}
		if err2 == nil {
			n.Drop(c2)
			err2 = errors.New("the node there has not brought this member's directory")
		}
		err = fmt.Errorf("%w; at %s, from dLegerPeers: %s", err, other, err2.Error())
	}
	if responded {
		n.noteSighting(name, addr, l, reply.Where)
	}
	return c, reply, err
}

// noteSighting also counts a rejection: two members that have both moved reject each other until one has done this.
func (n *Network) noteSighting(name, dialed string, l lane, w whereabouts) {
	if l != LaneControl {
		return
	}
	n.book.mu.Lock()
	defer n.book.mu.Unlock()
	n.book.sightings[name] = sighting{whereabouts: w, dialed: dialed, at: time.Now()}
}

// dial opens a further connection to the peer, at the address of its control connection.
func (p *Peer) dial(ctx context.Context, l lane) (net.Conn, error) {
	seen := p.net.book.sighting(serverid.Name(string(p.ID)))
	c, _, err := p.net.dialAt(ctx, p.ID, cmp.Or(seen.dialed, p.addr), l)
	return c, err
}

// lastResponse returns the time at which a member last responded on any connection.
func (n *Network) lastResponse(name string) time.Time {
	last := n.book.sighting(name).at
	for _, p := range n.Known() {
		if heard := time.Unix(0, p.Heard.Load()); serverid.Name(string(p.ID)) == name && heard.After(last) {
			last = heard
		}
	}
	return last
}

// correct takes the address of a caller from its own membership, if that is the better one. This log may lag, or end
// with a membership that was never committed.
func (n *Network) correct(h *Hello) {
	if h.Where.Listed != h.Addr {
		return
	}
	addr, index := n.o.Listed(h.Name)
	until := h.Where.Index
	if addr != h.Addr && h.Lineage != nil && h.Lineage.Led && !n.o.Screen.Lineage(false).Led {
		until = max(until, index+1)
	}
	if until >= index {
		n.book.mu.Lock()
		defer n.book.mu.Unlock()
		n.book.corrections[h.Name] = correction{addr: h.Addr, until: until}
	}
}

// inPlace reports whether a caller has the address of its member, or has responded there. An older release always counts.
func (n *Network) inPlace(h *Hello) bool {
	return h.Where.Process == "" || n.listed(h.Name, h.Addr) == h.Addr || n.book.sighting(h.Name).Process == h.Where.Process
}

// misplaced is [Network.refusal] for a caller that is not the member whose name it has.
func (n *Network) misplaced(h *Hello) (why string, early bool) {
	if h.Where.Process == "" || h.From == "" || h.Lane == LaneRepair {
		return "", false // an older release, or a caller that cannot take part in raft
	}
	n.correct(h)
	listed := n.listed(h.Name, h.Addr)
	responded := n.lastResponse(h.Name) // first: a response of the caller itself comes after its sighting
	if n.inPlace(h) {
		return "", false
	}

	what := fmt.Sprintf("node %s calls from %s, and raft group %s has it at %s", h.Name, h.Addr, n.o.Group, listed)
	switch c := n.noteClaim(h, responded); {
	case c.copied:
		return what + ", where it has run at the same time: stop this copy; to move that member, stop it and copy its directory again", false
	case !c.moved:
		return what + ": stop it if it was replaced, else remove the member and add it again (mqadmin raftPeer)", false
	}
	return what + ": it takes part once a leader has accepted the new address, or dLegerPeers of every member has it", true
}

// noteClaim records the call h. The member of that name has last responded at the given time.
func (n *Network) noteClaim(h *Hello, responded time.Time) claim {
	now := time.Now()
	moved := n.hasMoved(h.Where, h.Lineage)
	n.book.mu.Lock()
	defer n.book.mu.Unlock()
	c, known := n.book.claims[h.Where.Process]
	if !known {
		maps.DeleteFunc(n.book.claims, func(_ string, old claim) bool { return now.Sub(old.last) > claimMemory })
		c = claim{name: h.Name, addr: h.Addr, first: now}
	}
	c.last = now
	c.moved = moved
	c.copied = c.copied || responded.Sub(c.first) > overlap
	n.book.claims[h.Where.Process] = c
	return c
}

// NewAddress returns the address to which a member has moved, for a leader to put into the log; "" if there is none. One that
// only the member itself reports counts after it has called for the time wait, with no response at the old address.
func (n *Network) NewAddress(ctx context.Context, name string, wait time.Duration) string {
	listed, _ := n.o.Listed(name)
	for process, addr := range n.candidates(name, wait) {
		if addr == listed {
			continue
		}
		c, reply, err := n.dialAt(ctx, raft.ServerID(name), addr, LaneRepair)
		if err != nil {
			continue
		}
		n.Drop(c)
		if reply.Where.Process == process {
			return addr
		}
	}
	return ""
}

// candidates returns the addresses that a member may have now, by process. Where the member is connected, two files must
// agree: its own entry may be one that works only on its host.
func (n *Network) candidates(name string, wait time.Duration) map[string]string {
	responded := n.lastResponse(name)
	n.book.mu.Lock()
	defer n.book.mu.Unlock()

	addrs := map[string]string{}
	if name == n.o.Name && len(n.o.Peers) == 1 && len(n.book.sightings) == 0 {
		addrs[n.process] = n.o.Addr // a group of one
	}
	for peer, s := range n.book.sightings {
		switch {
		case name == n.o.Name && s.Yours == n.o.Addr:
			addrs[n.process] = n.o.Addr
		case name == peer && s.Addr != "" && s.Addr == n.o.Peers[name] && time.Since(responded) < deadAfter:
			addrs[s.Process] = s.Addr
		}
	}
	for process, c := range n.book.claims {
		alone := !c.copied && responded.Sub(c.first) <= overlap && c.last.Sub(c.first) > overlap+wait
		if c.name == name && c.moved && alone && time.Since(c.last) < claimMemory {
			addrs[process] = c.addr
		}
	}
	return addrs
}

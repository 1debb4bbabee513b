package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"rmq/internal/replica/raftlog/internal/serverid"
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

// claimMemory is the silence after which a claim is forgotten. A rejected process dials several times a second.
const claimMemory = time.Minute

// whereabouts is the part of a response to KindPeek that concerns addresses.
type whereabouts struct {
	Addr        string // the node's own entry in its dLegerPeers
	Peers       map[string]string
	Servers     []struct{ ID, Addr string }
	ConfigIndex uint64

	listed  string // its address in Servers
	lineage *Lineage
}

// place is the evidence about a member's address that is not in the log. It holds while the log has the address listed.
type place struct {
	listed  string
	addr    string            // where the member responds
	own     string            // the address in its greetings, which may work only on its host
	trouble string            // why the address in dLegerPeers is not used
	claims  map[string]*claim // by address
	busy    bool              // a search is under way
}

// claim is a process that calls under the name of a member, from another address.
type claim struct {
	first, last time.Time // of its calls
	moved       time.Time // when it last proved to have moved, with no response at the old address
	rejection   string    // "": none so far
	copied      bool
}

// withPlace calls f with the place of a member, under the lock.
func (n *Network) withPlace(name string, f func(*place)) {
	listed, _ := n.o.Listed(name)
	n.placing.Lock()
	defer n.placing.Unlock()
	p := n.places[name]
	if p == nil || p.listed != listed {
		p = &place{listed: listed, addr: listed, claims: map[string]*claim{}}
	}
	if listed != "" {
		n.places[name] = p
	}
	maps.DeleteFunc(p.claims, func(_ string, c *claim) bool { return time.Since(c.last) > claimMemory })
	f(p)
}

// addressOf returns the address of a member, or addr for any other name.
func (n *Network) addressOf(name, addr string) string {
	n.withPlace(name, func(p *place) { addr = cmp.Or(p.addr, addr) })
	return addr
}

func (n *Network) sameOrigin(theirs *Lineage) bool {
	return theirs != nil && theirs.ID != "" && theirs.ID == n.o.Screen.Lineage(false).ID
}

// Dial opens a connection to a peer, wherever it is. addr serves for one that is not in the membership.
func (n *Network) Dial(ctx context.Context, id raft.ServerID, addr string, l lane) (net.Conn, HelloReply, error) {
	name := serverid.Name(string(id))
	addr = n.addressOf(name, addr)
	c, reply, err := n.dialAt(ctx, addr, n.hello(id, l))
	other := cmp.Or(n.o.Peers[name], addr)
	if err == nil || other == addr || name == n.o.Name {
		return c, reply, err
	}
	if l != LaneRepair {
		n.withPlace(name, func(p *place) {
			n.startSearch(name, p)
			err = fmt.Errorf("%w%s", err, p.trouble)
		})
		return nil, reply, err
	}
	// Any copy of the log will do for a repair.
	c, reply, otherErr := n.dialAt(ctx, other, n.hello(id, l))
	if otherErr != nil {
		return nil, reply, fmt.Errorf("%w; at %s, from dLegerPeers: %s", err, other, otherErr.Error())
	}
	if !n.sameOrigin(reply.Lineage) {
		n.Drop(c)
		return nil, reply, err
	}
	return c, reply, nil
}

// misplaced is [Network.refusal] for a caller that is not known to be the member whose name it has.
func (n *Network) misplaced(h *Hello) (why string, early bool) {
	if h.From == "" || h.Lane == LaneRepair {
		return "", false // it cannot take part in raft
	}
	n.withPlace(h.Name, func(p *place) {
		if p.listed == "" || h.Addr == p.addr || h.Addr == p.own {
			return
		}
		c := cmp.Or(p.claims[h.Addr], &claim{first: time.Now()})
		c.last = time.Now()
		p.claims[h.Addr] = c
		n.startSearch(h.Name, p)
		why = fmt.Sprintf("node %s calls from %s, and raft group %s has it at %s: %s", h.Name, h.Addr, n.o.Group, p.addr,
			cmp.Or(c.rejection, "it takes part once a leader has accepted the new address, or dLegerPeers of every member has it"))
		early = c.rejection == ""
	})
	return why, early
}

// inquire asks the node at addr, and fails unless it has this name. The greeting has no id, so that two members that
// have both moved do not reject each other.
func (n *Network) inquire(ctx context.Context, name, addr string) (*whereabouts, error) {
	h := n.hello(raft.ServerID(name), LaneControl)
	h.From = ""
	c, reply, err := n.dialAt(ctx, addr, h)
	if err != nil {
		return nil, err
	}
	defer n.Drop(c)
	w := &whereabouts{lineage: reply.Lineage}
	_ = AskAlone(c, KindPeek, struct{}{}, w) // a member that cannot read its log is still there
	for _, s := range w.Servers {
		if serverid.Name(s.ID) == name {
			w.listed = s.Addr
		}
	}
	return w, nil
}

// startSearch asks all addresses that a member may have, in the background: a dead one takes seconds. The caller holds the lock.
func (n *Network) startSearch(name string, p *place) {
	if p.busy || p.listed == "" {
		return
	}
	p.busy = true
	addrs := slices.AppendSeq([]string{p.addr, cmp.Or(n.o.Peers[name], p.addr)}, maps.Keys(p.claims))
	n.group.TryGo("search", func(ctx context.Context) error {
		began := time.Now()
		member, _ := n.inquire(ctx, name, addrs[0])
		if member != nil && member.Addr != "" {
			n.withPlace(name, func(*place) { p.own = member.Addr })
		}
		for _, addr := range slices.Compact(addrs)[1:] {
			if member == nil || addr != member.Addr {
				n.examine(ctx, name, p, addr, member, began)
			}
		}
		n.withPlace(name, func(*place) { p.busy = false })
		return nil
	})
}

// examine decides about the process at addr. member is the response at the known address, to a request after began.
func (n *Network) examine(ctx context.Context, name string, p *place, addr string, member *whereabouts, began time.Time) {
	w, err := n.inquire(ctx, name, addr)
	w = cmp.Or(w, &whereabouts{})
	hasLog := w.listed != "" && n.sameOrigin(w.lineage)
	_, index := n.o.Listed(name)
	// This log may lag, or end with a membership that was never committed.
	newer := w.listed == addr && (w.ConfigIndex > index || hasLog && w.lineage.Led && !n.o.Screen.Lineage(false).Led)
	// A node that was removed or replaced has the origin too, but is still at its old address.
	moved := hasLog && (w.listed != w.Addr || addr == p.listed)
	known := addr == n.o.Peers[name] || addr == p.listed

	n.withPlace(name, func(*place) {
		c := cmp.Or(p.claims[addr], &claim{})
		c.copied = c.copied || member != nil && member.Addr != "" && !c.first.After(began)
		alone := member == nil && !c.copied
		c.moved = time.Time{}
		c.rejection = ""
		switch {
		case newer, moved && alone && known:
			p.addr = addr
			p.own = w.Addr
			return
		case moved && alone:
			c.moved = began
		case c.copied:
			c.rejection = "both have run at the same time, so stop this copy; to move that member, " +
				"wait a minute, stop it and copy its directory again"
		case w.Addr != "" && !moved:
			c.rejection = "stop it if it was replaced, else remove the member and add it again (mqadmin raftPeer)"
		}
		if addr == n.o.Peers[name] {
			err = cmp.Or(err, errors.New("the node there has not brought this member's directory"))
			p.trouble = fmt.Sprintf("; at %s, from dLegerPeers: %v", addr, err)
		}
	})
}

// NewAddress returns the address to which a member has moved, for a leader to put into the log; "" if there is none. Two files
// must agree on it, or the member must have called for the time wait, with no response at the old address.
func (n *Network) NewAddress(ctx context.Context, name string, wait time.Duration) (addr string) {
	if name == n.o.Name {
		return n.ownNewAddress()
	}
	n.withPlace(name, func(p *place) {
		if p.own == n.o.Peers[name] && p.own != p.listed {
			addr = p.own
		}
		for claimed, c := range p.claims {
			if c.moved.Sub(c.first) > wait {
				addr = claimed
			}
		}
	})
	if addr == "" {
		return ""
	}
	if _, err := n.inquire(ctx, name, addr); err != nil {
		return ""
	}
	return addr
}

func (n *Network) ownNewAddress() string {
	agrees := func(p *Peer) bool {
		var w whereabouts
		return p.Ask(KindPeek, struct{}{}, &w) == nil && w.Peers[n.o.Name] == n.o.Addr
	}
	listed, _ := n.o.Listed(n.o.Name)
	if listed != n.o.Addr && (len(n.o.Peers) == 1 && len(n.Known()) == 0 || slices.ContainsFunc(n.Known(), agrees)) {
		return n.o.Addr
	}
	return ""
}

package failover

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/witness"
)

// world runs the real machines and the real witness on disks and connections in memory, one step at a time.
type world struct {
	weakening
	nodes   map[string]*node
	witness *witness.Witness
	serial  int
	holders map[record]map[*node]bool // of each acknowledged record: the copies that counted, and that no fault has destroyed
	ledBy   map[int64]*node           // by epoch
	damaged bool                      // a disk has failed, or was replaced
	broken  string                    // the promises that were broken
}

// weakening is a flaw of the machine, or of what surrounds it.
type weakening struct {
	flaw         flaw
	grantBoth    bool // the witness cannot tell the nodes apart
	ignoreRun    bool // it takes any ticket for one of its run
	ticketOnDisk bool
	noEpochs     bool // no flaw: records have no epochs, which would make up for two of the rules
}

type record struct {
	id    int
	epoch int64
}

type disk struct {
	id     string
	log    []record
	synced int
	file   Saved
}

type node struct {
	disk
	w      *world
	name   string
	backup disk
	process
}

type process struct {
	m         *Machine[*conn]
	saved     Saved
	leads     bool
	partner   *conn
	conns     map[*node][]*conn // the newest last
	responses []func()          // of the witness
	nextSave  func(Saved)       // if set, the next save does this and fails
}

// conn is one end of a connection.
type conn struct {
	owner     *node
	other     *conn
	inbox     []func(*conn)
	closed    bool
	streams   bool
	peer      string // the id in its hello
	sent      int
	confirmed bool
	message   *Message
	behind    int64
}

var names = []string{"A", "B", "C"}

// newWorld begins with A as a master without automatic failover, and empty slaves.
func newWorld(weak weakening) *world {
	w := &world{
		weakening: weak, nodes: map[string]*node{}, witness: witness.New(),
		holders: map[record]map[*node]bool{}, ledBy: map[int64]*node{},
	}
	for _, name := range names {
		n := &node{w: w, name: name}
		w.nodes[name] = n
		n.restart(disk{id: name, file: Saved{Alone: name == "A"}})
	}
	return w
}

func (w *world) next() int {
	w.serial++
	return w.serial
}

func (w *world) ticket() witness.Ticket {
	return witness.Ticket{Number: strconv.Itoa(w.next()), Run: w.witness.Run()}
}

func (w *world) expect(ok bool, broken string) {
	if !ok && !strings.Contains(w.broken, broken) {
		w.broken += broken + ". "
	}
}

// check acknowledges what needs no partner, and verifies the promises.
func (w *world) check() {
	alone, canLead, lost := 0, w.damaged, false
	for _, n := range w.nodes {
		if n.m.v.Phase == Alone {
			alone++
		}
		if n.leads && n.partner == nil {
			w.acknowledge(n.log, n)
		}
	}
	for _, n := range w.nodes {
		works := n.leads && (n.partner == nil || !n.partner.other.closed)
		for r, holders := range w.holders {
			lost = lost || works && len(holders) > 0 && !slices.Contains(n.log, r)
		}
		for _, o := range w.nodes {
			canLead = canLead || n.file.Alone || n.file.Partner == o.id && o.file.Partner == n.id
		}
	}
	w.expect(alone <= 1, twoMasters)
	w.expect(!lost, loss)
	w.expect(canLead, stuck)
}

// The ways to break a promise.
const (
	twoMasters = "two masters acknowledge alone"
	loss       = "the master lacks an acknowledged message"
	stuck      = "nobody could lead after a restart of all"
	epochTwice = "two masters use one epoch"
)

func (w *world) acknowledge(log []record, holders ...*node) {
	for _, r := range log {
		if w.holders[r] == nil {
			w.holders[r] = map[*node]bool{}
		}
		for _, n := range holders {
			if slices.Contains(n.log, r) {
				w.holders[r][n] = true
			}
		}
	}
}

// restart kills the process, and starts another on d.
func (n *node) restart(d disk) {
	for _, r := range n.log {
		if !slices.Contains(d.log, r) {
			delete(n.w.holders[r], n)
		}
	}
	for _, conns := range n.conns {
		for _, c := range conns {
			c.closed = true
		}
	}
	was := n.m
	n.disk = d
	n.process = process{saved: d.file, conns: map[*node][]*conn{}}
	n.m = start(n, 1, n.w.flaw)
	if n.w.ticketOnDisk && was != nil {
		n.m.v.Ticket = was.v.Ticket
	}
	if n.m.v.Phase == Alone && n.Save(n.saved, true) == nil {
		n.Lead(nil)
	}
}

func (d *disk) truncate(end int) {
	d.log = slices.Clone(d.log[:min(end, len(d.log))])
	d.synced = min(d.synced, end)
}

func (n *node) State() State {
	s := State{Saved: n.saved, Node: n.id, End: int64(len(n.log)), Preferred: n.name == "A"}
	if s.End > 0 && !n.w.noEpochs {
		s.LastEpoch = n.log[s.End-1].epoch
	}
	return s
}

func (n *node) Sync() error {
	n.synced = len(n.log)
	return nil
}

func (n *node) Save(s Saved, newEpoch bool) error {
	if newEpoch {
		s.Heard++
	}
	if fail := n.nextSave; fail != nil {
		n.nextSave = nil
		n.w.damaged = true
		fail(s)
		return errors.New("disk error")
	}
	n.file = s
	n.saved = s
	return nil
}

func (n *node) Lead(partner *conn) {
	n.leads = true
	n.partner = partner
	before := n.w.ledBy[n.saved.Heard]
	n.w.expect(before == nil || before == n || n.w.damaged, epochTwice)
	n.w.ledBy[n.saved.Heard] = n
}

func (n *node) Resign() {
	n.leads = false
	for _, conns := range n.conns {
		for _, c := range conns {
			c.closed = c.closed || c.streams && c != n.partner
		}
	}
}

func (n *node) Send(c *conn, m Message, behind int64) {
	c.message = &m
	c.behind = behind
	c.flush()
}

func (n *node) Close(c *conn) { c.closed = true }

// to returns a connection to peer: 0 is the newest.
func (n *node) to(peer *node, age int) *conn {
	if conns := n.conns[peer]; age < len(conns) {
		return conns[len(conns)-1-age]
	}
	return &conn{owner: n, closed: true}
}

func (c *conn) write(f func(*conn)) {
	if !c.closed {
		c.other.inbox = append(c.other.inbox, f)
	}
}

func (c *conn) read() {
	if !c.closed && len(c.inbox) > 0 {
		f := c.inbox[0]
		c.inbox = c.inbox[1:]
		f(c)
	}
}

func (c *conn) flush() {
	if m := c.message; m != nil && int64(c.sent) >= c.behind {
		c.message = nil
		c.write(func(c *conn) { _ = c.owner.m.Receive(c, *m) })
	}
}

func (c *conn) sendRecord() {
	if n := c.owner; c.streams && n.leads && c.sent < len(n.log) {
		r := n.log[c.sent]
		c.sent++
		c.write(func(c *conn) {
			c.owner.log = append(slices.Clip(c.owner.log), r)
			c.confirm()
		})
		c.flush()
	}
}

func (c *conn) confirm() {
	end := len(c.owner.log)
	c.write(func(c *conn) {
		n := c.owner
		c.confirmed = true
		n.m.Confirmed(c)
		if n.leads && n.partner == c {
			n.w.acknowledge(n.log[:end], n, c.other.owner)
		}
	})
}

func (n *node) dial(peer *node) {
	c := &conn{owner: n}
	c.other = &conn{owner: peer, other: c}
	n.conns[peer] = append(n.conns[peer], c)
	peer.conns[n] = append(peer.conns[n], c.other)
	turn, greeted, hello, log := n.m.v.Turn, peer.m.v.Turn, n.m.Hello(), n.log
	c.write(func(c *conn) {
		if c.streams, _ = peer.m.Meet(c, greeted, hello, false); !c.streams {
			return
		}
		c.peer = hello.Node
		for c.sent < min(len(log), len(peer.log)) && log[c.sent] == peer.log[c.sent] {
			c.sent++
		}
		master, fork := peer.m.Hello(), c.sent
		c.write(func(c *conn) {
			c.closed = nil != n.m.Follow(c, turn, master, func(s Saved) error {
				n.leads = false
				n.truncate(fork)
				return n.Save(s, false)
			})
			c.confirm()
		})
	})
}

func (n *node) claim() {
	t := n.m.v.Ticket
	shown, who := t, n.id
	if n.w.ignoreRun {
		shown.Run = n.w.witness.Run()
	}
	if n.w.grantBoth {
		who = "anybody"
	}
	granted := n.w.witness.Claim(shown, who)
	n.responses = append(n.responses, func() { _ = n.m.Claimed(t, granted) })
}

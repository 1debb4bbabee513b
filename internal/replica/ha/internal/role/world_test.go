package role

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/server/witness"
)

// world runs the real machines on disks and connections in memory, one step at a time. Of its slices, only
// ends and acked are changed in place.
type world struct {
	weakening
	step  int64
	nodes [3]node
	ends  []end // of connections; the other end of i is i^1

	run     int      // of the witness
	grants  []grant  // of this run
	tickets int      // drawn so far
	acked   []copies // by record id
	reigns  []reign
	damaged bool   // a disk has failed, or was replaced
	byHand  bool   // an operator has promoted a node, of which no witness has a record
	forced  bool   // a promotion has been made where the guarantees do not cover it
	broken  string // the guarantees that were broken
}

// weakening is a flaw of the machine, or of what surrounds it.
type weakening struct {
	flaw         flaw
	grantBoth    bool // the witness cannot tell the nodes apart
	ignoreRun    bool // it takes any ticket for one of its run
	ticketOnDisk bool
	noEpochs     bool // no flaw: records have no epochs, which would make up for two of the rules
}

type grant struct{ ticket, node string }

type reign struct {
	epoch int64
	node  int
}

// copies has the nodes whose copy of an acknowledged record counted, and was not destroyed by a fault.
type copies [3]bool

type record struct {
	id    int
	epoch int64
}

// file is the epoch file.
type file struct {
	failover.Saved
	past       Past
	successor  bool
	completeAt int
}

type disk struct {
	id     string
	log    []record
	synced int
	file   file
}

type node struct {
	disk
	config Config
	full   bool // it can still write, unless failing is set
	backup *disk
	had    int // the length of the log on a disk that it has lost
	process
}

type process struct {
	running bool
	m       Machine
	saved   file
	fitness Fitness
	closing bool
	parted  bool // its Stop has succeeded; other events may come before the process ends
	expects bool

	surveyed bool // it has looked for another master since its start
	rival    bool
	order    *order

	leads   bool
	partner Conn
	claim   witness.Ticket // that the machine wants sent
	answers []Claimed      // of the witness
	yields  Conn
	failing int // the next save fails: 1 before it has reached the disk, 2 after that
}

// order is a promotion that waits for the disk.
type order struct {
	replaces int64
	gone     bool // its caller has been told of a failure
}

// end is one end of a connection. Its index in world.ends is its [Conn].
type end struct {
	node      int
	inbox     []frame
	closed    bool
	turn      uint64
	streams   bool // it is the master's end of a stream
	beats     bool
	peer      string // the id in its hello
	sent      int
	confirmed bool
	out       Send
}

type frameKind int

const (
	helloFrame frameKind = iota
	welcomeFrame
	dataFrame
	ackFrame
	messageFrame
)

type frame struct {
	kind      frameKind
	hello     failover.Hello
	plain     bool // a welcome without the rules
	successor bool
	log       []record
	pos       int
	message   failover.Message
}

var errDisk = errors.New("disk error")

// newWorld begins with A as a master that is alone, and empty slaves.
func newWorld(weak weakening, c Config, nodes int) *world {
	w := &world{weakening: weak, step: c.EpochStep}
	for i := range nodes {
		c.Slave = i > 0
		w.nodes[i].config = c
		d := disk{id: strconv.Itoa(i), file: file{past: Past{New: true}}}
		if i == 0 {
			d.file = file{Saved: failover.Saved{Alone: true}, past: Past{Leader: c.Failover}}
		}
		w.restart(i, d)
	}
	return w
}

func add[T any](list []T, x T) []T {
	return append(slices.Clip(list), x)
}

// The ways to break a guarantee.
const (
	twoMasters = "two masters acknowledge"
	loss       = "the master lacks an acknowledged message"
	stuck      = "nobody could lead after a restart of all"
	epochTwice = "two masters use one epoch"
	unfilled   = "a slave leads that has lost its log"
	unwanted   = "a promotion takes effect after it has failed"
	overtaken  = "a promotion replaces a master that its operator did not know"
)

func (w *world) expect(ok bool, broken string) {
	if !ok && !w.forced && !strings.Contains(w.broken, broken) {
		w.broken += broken + ". "
	}
}

// works reports whether a node can acknowledge a new message.
func (w *world) works(i int) bool {
	n := &w.nodes[i]
	c, paired := n.partner.(int)
	return n.leads && (!paired || !w.ends[c].closed && !w.ends[c^1].closed)
}

func (w *world) hasAll(i int) bool {
	for id, holders := range w.acked {
		if holders != (copies{}) && !slices.ContainsFunc(w.nodes[i].log, func(r record) bool { return r.id == id }) {
			return false
		}
	}
	return true
}

// check acknowledges what needs no partner, and verifies the guarantees.
func (w *world) check() {
	for i := range w.nodes {
		if n := &w.nodes[i]; n.leads && n.partner == nil {
			w.acknowledge(n.log, i)
		}
	}
	alone, canLead := 0, w.damaged || len(w.reigns) == 0
	for i := range w.nodes {
		n := &w.nodes[i]
		if n.running && n.m.s.Phase == failover.Alone {
			alone++
		}
		w.expect(!w.works(i) || w.hasAll(i), loss)
		w.expect(n.leads == n.m.s.Leads(), "the role differs from the phase")
		for j := range w.nodes {
			o := &w.nodes[j]
			canLead = canLead || n.file.Alone || n.file.successor || o.id != "" && n.file.Partner == o.id && o.file.Partner == n.id
		}
	}
	w.expect(alone <= 1, twoMasters)
	w.expect(canLead, stuck)
}

func (w *world) acknowledge(log []record, holders ...int) {
	for _, r := range log {
		for _, i := range holders {
			w.acked[r.id][i] = w.acked[r.id][i] || slices.Contains(w.nodes[i].log, r)
		}
	}
}

func (w *world) append(i int) {
	if n := &w.nodes[i]; n.leads {
		n.log = add(n.log, record{len(w.acked), n.saved.Heard})
		w.acked = append(w.acked, copies{})
	}
}

// kill ends the process of a node.
func (w *world) kill(i int) {
	for c := range w.ends {
		if w.ends[c].node == i {
			w.close(c)
		}
	}
	w.nodes[i].process = process{}
}

// survey looks for another master. A name server lists one that leads, even if it does not respond.
func (w *world) survey(i int, responds bool) {
	n := &w.nodes[i]
	n.surveyed = true
	for j := range w.nodes {
		switch o := &w.nodes[j]; {
		case j == i || !o.running:
		case responds:
			n.rival = false
			if o.leads || n.m.s.Phase == failover.Starting && o.saved.Heard > n.saved.Heard {
				_ = w.do(i, Superseded{Master{Epoch: o.saved.Heard}})
			}
		case o.leads:
			n.rival = n.m.s.Phase == failover.Starting
		}
	}
	_ = w.do(i, Surveyed{})
}

// endWait ends the wait of a starting master. Without failover, or after a promotion by hand, nothing shows that a silent node
// has a newer log. DURABILITY.md: "it leads if it finds none".
func (w *world) endWait(i int) {
	n := &w.nodes[i]
	for j := range w.nodes {
		if o := &w.nodes[j]; j != i && n.m.s.Phase == failover.Starting && !n.rival && (!n.m.s.Rules || w.byHand) {
			w.forced = w.forced || o.saved.Heard > n.saved.Heard || o.file.Heard > n.saved.Heard
		}
	}
	_ = w.do(i, Waited{})
}

// restart kills the process, and starts another on d, which reaches nobody and leads at once if it may.
func (w *world) restart(i int, d disk) {
	w.boot(i, d)
	w.endWait(i)
}

func (w *world) boot(i int, d disk) {
	n := &w.nodes[i]
	for _, r := range n.log {
		if !slices.Contains(d.log, r) {
			w.acked[r.id][i] = false
		}
	}
	ticket := n.m.s.Ticket
	w.kill(i)
	n.disk = d
	n.process = process{running: true, saved: d.file, m: *New(n.config)}
	n.m.flaw = w.flaw
	_ = w.do(i, Start{Past: d.file.past})
	if w.ticketOnDisk {
		n.m.s.Ticket = ticket
	}
}

func (d disk) truncated(end int) disk {
	d.log = d.log[:min(end, len(d.log))]
	d.synced = min(d.synced, end)
	return d
}

func (w *world) observe(i int) Observation {
	n := &w.nodes[i]
	o := Observation{Epoch: n.saved.Heard, Doubtful: n.file != n.saved, Fitness: n.fitness, Rival: n.rival}
	o.Incomplete = n.m.s.Follows() && (len(n.log) < n.saved.completeAt || n.saved.past.New && !n.m.s.Rules)
	o.Disk = failover.State{Saved: n.saved.Saved, Node: n.id, End: int64(len(n.log)), Preferred: i == 0}
	if len(n.log) > 0 && !w.noEpochs {
		o.Disk.LastEpoch = n.log[len(n.log)-1].epoch
	}
	if n.full {
		o.Fitness |= Full
	}
	c, has := n.m.s.Session.(int)
	o.Silent = has && w.ends[c].closed
	o.Overdue = !has || o.Silent
	return o
}

// late is an event after a timeout, which may be wrong.
type late struct{ Event }

// leave is the end of a session for any reason.
type leave struct{}

func (leave) apply(m *Machine) error {
	m.leave()
	return nil
}

// do runs a step as the owner of a machine does. For [Follow], fork has where the log is cut, and the end of the master's.
func (w *world) do(i int, e Event, fork ...int) error {
	n := &w.nodes[i]
	_, overdue := e.(late)
	for n.running {
		o := w.observe(i)
		o.Overdue = o.Overdue || overdue
		o.Silent = o.Silent || overdue
		actions, err := n.m.Step(o, e)
		var done Done
		for k := 0; k < len(actions) && done.Err == nil; k++ {
			if _, adopts := actions[k].(Adopt); adopts {
				n.leads = false
				n.disk = n.truncated(fork[0])
				if n.saved.completeAt = min(n.saved.completeAt, fork[1]); len(n.log) == 0 {
					n.saved.completeAt = fork[1]
				}
			}
			done.Err = w.perform(i, actions[k])
		}
		if !n.m.Busy() {
			return err
		}
		e = done
	}
	return ErrClosed
}

func (w *world) perform(i int, action Action) error {
	n := &w.nodes[i]
	f := n.saved
	switch a := action.(type) {
	case Become:
		w.become(i, a)
	case Send:
		if c := a.Conn.(int); w.ends[c].beats {
			// The owner waits for a release to leave, but not for an offer.
			for a.Message.Kind == failover.Release && w.ends[c].sent < int(a.Behind) && w.sendRecord(c) {
			}
			w.ends[c].out = a
			w.flush(c)
		}
	case Close:
		w.close(a.Conn.(int))
	case CloseAll:
		for c := range w.ends {
			if w.ends[c].node == i {
				w.close(c)
			}
		}
	case Claim:
		n.claim = a.Ticket
	case Yield:
		n.yields = a.Conn
	case Sync, CheckLoss:
		n.synced = len(n.log)
	case Confirm:
		if n.order.gone {
			return errDisk
		}
	case SaveLead:
		if a.Epoch == Promoted {
			w.promoted(i)
		}
		return w.save(i, file{Saved: failover.Saved{Alone: true, Heard: a.Heard}, past: Past{Leader: true}}, a.Epoch)
	case SavePartner:
		return w.save(i, file{Saved: a.Saved, past: Past{Follower: true}}, a.Epoch)
	case SaveFollower:
		if f.past.New {
			f.completeAt = 1 // it has heard of a log
		}
		f.Alone = false
		f.Heard = max(f.Heard, a.Master.Epoch)
		return w.save(i, file{f.Saved, Past{Follower: true}, a.Successor != nil, f.completeAt}, SameEpoch)
	case Adopt:
		return w.save(i, file{Saved: a.Saved, past: Past{Follower: true}, completeAt: f.completeAt}, SameEpoch)
	}
	return nil
}

// promoted judges the commit of a promotion. Its operator has accepted the loss of what the node lacks.
func (w *world) promoted(i int) {
	n := &w.nodes[i]
	other := &w.nodes[1-i]
	w.byHand = true
	w.expect(!n.order.gone, unwanted)
	w.expect(n.order.replaces == n.saved.Heard, overtaken)
	w.expect(n.saved.past.New || len(n.log) >= min(n.had, len(other.log)), unfilled)
	for id := range w.acked {
		if !slices.ContainsFunc(n.log, func(r record) bool { return r.id == id }) {
			w.acked[id] = copies{}
		}
	}
	// Nothing stops a partner with a ticket, a successor that is released, or a master that has not been reached.
	w.forced = w.forced || n.m.s.Rules || other.m.s.Rules || n.saved.successor || other.running && !other.m.s.Follows() || n.failing != 0
}

func (w *world) save(i int, f file, epoch Beginning) error {
	n := &w.nodes[i]
	switch epoch {
	case SameEpoch:
	case Restarted:
		f.Heard++
	default:
		f.Heard = (f.Heard/w.step+1)*w.step + int64(i)*w.step/10
	}
	if n.failing != 1 {
		n.file = f
	}
	if n.failing != 0 {
		n.failing = 0
		w.damaged = w.damaged || n.file == f
		return errDisk
	}
	n.saved = f
	return nil
}

func (w *world) become(i int, b Become) {
	n := &w.nodes[i]
	n.leads = b.Role == Leader
	n.rival = n.rival && b.Role == ReadOnly
	n.partner = nil
	n.expects = b.Expects
	if !n.leads {
		for c := range w.ends {
			if e := &w.ends[c]; e.node == i && e.streams && c != b.Partner {
				w.close(c)
			}
		}
		return
	}
	n.partner = b.Partner
	at := slices.IndexFunc(w.reigns, func(r reign) bool { return r.epoch == n.saved.Heard })
	if at < 0 {
		w.reigns = add(w.reigns, reign{n.saved.Heard, i})
	}
	w.expect(at < 0 || w.reigns[at].node == i || w.damaged, epochTwice)
}

func (w *world) ticket() witness.Ticket {
	return witness.Ticket{Number: strconv.Itoa(w.tickets), Run: strconv.Itoa(w.run)}
}

// link describes the stream c of a node. Heartbeats take no time.
func (w *world) link(c int) Link {
	e := &w.ends[c]
	other := w.ends[c^1].node
	peer := &w.nodes[other]
	l := Link{Conn: c, Node: e.peer, Beats: e.beats, Confirmed: e.confirmed, Ticket: w.ticket()}
	if e.beats && !w.ends[c^1].closed {
		l.Heard = true
		l.Polled = true
		l.Willing = peer.m.s.Willing
		l.Paired = peer.m.s.Phase == failover.Master && peer.m.s.Session == c^1
		l.Holds = peer.m.s.Ticket.Number != ""
		l.Fitness = w.observe(other).Fitness
		l.KeepsUp = true
	}
	l.CaughtUp = len(peer.log) == len(w.nodes[e.node].log) && e.confirmed
	return l
}

// links returns the session of a node, or else its streams.
func (w *world) links(i int) (all []Link) {
	if c, ok := w.nodes[i].m.s.Session.(int); ok {
		return []Link{w.link(c)}
	}
	for c := range w.ends {
		if e := &w.ends[c]; e.node == i && e.streams && !e.closed {
			all = append(all, w.link(c))
		}
	}
	return all
}

// tick is a [Tick], which may use up a ticket.
func (w *world) tick(i int, t Tick) {
	fresh := w.ticket()
	_ = w.do(i, t)
	if s := &w.nodes[i].m.s; s.Ticket == fresh || s.Offered == fresh {
		w.tickets++
	}
}

// claim asks the witness. Its response waits in answers.
func (w *world) claim(i int, t witness.Ticket) {
	who := w.nodes[i].id
	if w.grantBoth {
		who = "anybody"
	}
	granted := t.Number != "" && (w.ignoreRun || t.Run == strconv.Itoa(w.run))
	if at := slices.IndexFunc(w.grants, func(g grant) bool { return g.ticket == t.Number }); at >= 0 {
		granted = granted && w.grants[at].node == who
	} else if granted {
		w.grants = add(w.grants, grant{t.Number, who})
	}
	w.nodes[i].answers = add(w.nodes[i].answers, Claimed{t, granted, !granted})
}

func (w *world) learn(i int) {
	answers := w.nodes[i].answers
	w.nodes[i].answers = nil
	for _, a := range answers {
		_ = w.do(i, a)
	}
}

func (w *world) restartWitness() {
	w.run++
	w.grants = nil
}

package role

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/server/witness"
)

// The search visits every state that two nodes reach with a number of disturbances, in every order of their frames.

// move is a transition of node i, or of the end c of a connection. It reports whether it was possible.
type move func(w *situation, i int) bool

// situation is a world, with what has happened to it.
type situation struct {
	world
	left int // disturbances
	// maxStale bounds the connections that a node has given up, and the other has not. They multiply the states.
	maxStale int
	// excused is set after a fault beside which the absence of a node may need an operator.
	excused bool
}

func (w *situation) copy(from *situation) {
	ends, acked := w.ends, w.acked
	*w = *from
	w.ends = append(ends[:0], from.ends...)
	w.acked = append(acked[:0], from.acked...)
}

func script(verb string) move {
	return func(w *situation, i int) bool {
		if !w.nodes[i].running {
			return false
		}
		steps[verb](&w.world, i, 1-i)
		w.excused = w.excused || verb != "appends"
		return true
	}
}

func boot(on func(w *situation, i int) disk) move {
	return func(w *situation, i int) bool {
		w.excused = true
		w.boot(i, on(w, i))
		return true
	}
}

// disturbances are the faults, and the commands of an operator.
var disturbances = map[string]move{
	"appends":             script("appends"),
	"restarts":            boot(func(w *situation, i int) disk { return w.nodes[i].disk }),
	"loses power":         boot(func(w *situation, i int) disk { return w.nodes[i].truncated(w.nodes[i].synced) }),
	"loses its disk":      boot(func(w *situation, i int) disk { return w.newDisk(i) }),
	"restarts witness":    script("restarts-witness"),
	"fails its next save": script("fails-before-save"),
	"loses its link": func(w *situation, i int) bool {
		for c := range w.ends {
			w.ends[c].inbox = nil
			if w.ends[c].node == i && !w.ends[c].closed {
				w.notice(c)
			}
		}
		w.excused = true
		return true
	},
	"times out": func(w *situation, i int) bool {
		w.excused = true
		if w.do(i, late{Tick{Links: w.links(i)}}) == nil && w.nodes[i].claim.Number != "" {
			w.sendClaim(i, true)
		}
		return true
	},
	"is full": func(w *situation, i int) bool {
		w.nodes[i].full = true
		return !w.nodes[1-i].full
	},
	"dies": func(w *situation, i int) bool {
		s, other := &w.nodes[i].m.s, &w.nodes[1-i].m.s
		w.excused = w.excused || s.Ticket.Number == "" || s.Ticket != other.Ticket || s.Session == nil || other.Session == nil
		w.kill(i)
		return true
	},
	"hands over": func(w *situation, i int) bool {
		w.excused = w.excused || !w.nodes[1-i].running // it may have continued alone, for all that this node knows
		links := w.links(i)
		return len(links) > 0 && links[0].CaughtUp && w.do(i, HandOver{links[0]}) == nil
	},
	"drains": func(w *situation, i int) bool {
		w.nodes[i].fitness |= Stopping
		return w.nodes[i].running
	},
	"stops": func(w *situation, i int) bool {
		n := &w.nodes[i]
		n.fitness |= Stopping
		n.closing = true
		return n.running
	},
	"toggles failover": func(w *situation, i int) bool {
		n := &w.nodes[i]
		n.config.Failover = !n.config.Failover
		w.excused = true
		return w.do(i, Configure{n.config.Failover}) == nil
	},
	"is told to lead": func(w *situation, i int) bool {
		n := &w.nodes[i]
		n.order = &order{replaces: n.saved.Heard}
		w.excused = true
		return !n.leads
	},
}

func (w *world) sendClaim(i int, overdue bool) {
	t := w.nodes[i].claim
	w.nodes[i].claim = witness.Ticket{}
	var e Event = Claiming{t}
	if overdue {
		e = late{e}
	}
	if w.do(i, e) != nil {
		_ = w.do(i, Claimed{Ticket: t})
		return
	}
	w.claim(i, t)
}

// ownMoves are what a node does by itself.
var ownMoves = map[string]move{
	"ticks": func(w *situation, i int) bool {
		w.tick(i, Tick{Links: w.links(i), Lasting: w.observe(i).Fitness})
		return w.nodes[i].m.s.Rules
	},
	"dials": func(w *situation, i int) bool {
		stale := 0 // connections whose end the other node has not seen
		for c := 0; c < len(w.ends); c += 2 {
			if w.ends[c].node == i && !w.ends[c+1].closed {
				stale++
			}
			if w.ends[c].node == i && !w.ends[c].closed || stale > w.maxStale {
				return false
			}
		}
		w.dial(i, 1-i)
		return w.nodes[i].m.s.Phase == failover.Waiting
	},
	"claims": func(w *situation, i int) bool {
		if w.nodes[i].claim.Number == "" {
			return false
		}
		w.sendClaim(i, false)
		return true
	},
	"learns": func(w *situation, i int) bool {
		some := len(w.nodes[i].answers) > 0
		w.learn(i)
		return some
	},
	"yields": func(w *situation, i int) bool {
		c, ok := w.nodes[i].yields.(int)
		w.nodes[i].yields = nil
		if ok && w.link(c).CaughtUp {
			_ = w.do(i, HandOver{w.link(c)})
		}
		return ok
	},
	"greets": func(w *situation, i int) bool {
		w.survey(i, true)
		return w.nodes[i].m.s.Phase != failover.Slave
	},
	"greets in vain": func(w *situation, i int) bool {
		starts := w.nodes[i].m.s.Phase == failover.Starting
		w.survey(i, false)
		return starts
	},
	"ends its wait": func(w *situation, i int) bool {
		n := &w.nodes[i]
		if !n.surveyed || n.m.s.Phase != failover.Starting {
			return false
		}
		w.endWait(i)
		return true
	},
	"founds": func(w *situation, i int) bool {
		founded := Founded{Nodes: 1}
		if w.nodes[1-i].running {
			founded.Nodes++
		}
		// A node with a log has spent the founding ticket.
		if len(w.reigns) > 0 || !w.nodes[i].m.MayFound(founded.Nodes) {
			return false
		}
		return w.do(i, founded) == nil
	},
	"loses its caller": func(w *situation, i int) bool {
		n := &w.nodes[i]
		if n.order != nil {
			n.order = &order{n.order.replaces, true}
		}
		return n.order != nil
	},
	"commits": func(w *situation, i int) bool {
		n, other := &w.nodes[i], &w.nodes[1-i]
		if n.order == nil {
			return false
		}
		if better := other.running && Older(w.observe(i).Disk, w.observe(1-i).Disk); !other.leads && (!better || !n.m.s.Rules) {
			_ = w.do(i, Promote{Replaces: n.order.replaces})
		}
		n.order = nil
		return true
	},
	"closes": func(w *situation, i int) bool {
		n, other := &w.nodes[i], &w.nodes[1-i]
		if !n.closing {
			return false
		}
		if n.parted {
			w.kill(i)
			return true
		}
		turn := n.m.s.Turn
		stop := Stop{Links: w.links(i), Expects: n.expects && other.running}
		stop.Parted = n.m.s.Phase == failover.Waiting && (!other.running || other.saved.Partner != n.id)
		if !n.m.s.Rules || w.do(i, stop) == nil && n.m.s.Turn == turn {
			// A master that is alone knows no slave that has not connected yet.
			w.excused = w.excused || n.leads && len(stop.Links) == 0 && !n.expects && len(w.reigns) == 1
			n.parted = true
		}
		return true
	},
}

// connMoves are what happens at the end of a connection.
var connMoves = map[string]move{
	"reads": func(w *situation, c int) bool {
		some := len(w.ends[c].inbox) > 0
		w.read(c)
		return some
	},
	"sends": func(w *situation, c int) bool { return w.sendRecord(c) },
	"notices": func(w *situation, c int) bool {
		if !w.ends[c^1].closed || len(w.ends[c].inbox) > 0 {
			return false
		}
		w.notice(c)
		return true
	},
}

// recovered reports whether one fit node leads, or none has to.
func (w *situation) recovered() bool {
	var fit, leaders, fitLeaders, down int
	for i := range 2 {
		n := &w.nodes[i]
		isFit := n.running && !n.closing && w.observe(i).Fitness == 0
		if !n.running || n.closing {
			down++
		}
		if isFit && (w.hasAll(i) || w.forced) {
			fit++
		}
		if w.works(i) && !n.closing {
			leaders++
		}
		// Without automatic failover, only an operator moves the lead. A node that drains hands it over when it stops.
		givesWay := n.full && w.nodes[0].config.Failover && w.nodes[1].config.Failover
		if w.works(i) && !n.closing && !givesWay {
			fitLeaders++
		}
	}
	both := w.nodes[0].config.Failover && w.nodes[1].config.Failover
	automatic := both && !w.excused
	plain := !w.nodes[0].config.Failover && !w.nodes[1].config.Failover
	unfounded := len(w.reigns) == 0 && !both
	return leaders <= 1 && (fitLeaders == 1 || fit == 0 || down > 0 && !automatic || plain && w.excused || w.damaged || unfounded)
}

// key identifies a state. Turns count only by whether they are current, and connections only while they are in use.
func (w *situation) key(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	place := map[Conn]int{}
	for c := 0; c < len(w.ends); c += 2 {
		inUse := func(c int) bool {
			n := &w.nodes[w.ends[c].node]
			return !w.ends[c].closed || n.m.s.Session == c || n.partner == c
		}
		if !inUse(c) && !inUse(c+1) {
			continue
		}
		for _, c := range []int{c, c + 1} {
			place[c] = len(place) + 1
			e := &w.ends[c]
			write(&h, e.node, e.sent, len(e.inbox))
			write(&h, e.closed, e.streams, e.beats, e.confirmed, e.turn == w.nodes[e.node].m.s.Turn)
			write(&h, e.out.Message)
			for _, f := range e.inbox {
				write(&h, int(f.kind), f.pos, len(f.log))
				write(&h, f.plain, f.successor, f.hello.Fit)
				write(&h, f.hello.State)
				write(&h, f.hello.Phase)
				write(&h, f.message)
				write(&h, f.log...)
			}
		}
	}
	for i := range 2 {
		n := &w.nodes[i]
		s := &n.m.s
		write(&h, len(n.log), n.synced, int(n.fitness), place[n.partner], place[s.Session], place[n.yields], n.failing, len(n.answers))
		write(&h, n.running, n.full, n.closing, n.expects, n.leads, n.config.Failover, s.Rules, n.m.closing, n.m.claiming, n.m.renew)
		write(&h, n.file, n.saved)
		write(&h, n.id)
		write(&h, n.had)
		write(&h, n.surveyed, n.rival, n.m.waited, n.parted)
		if n.order != nil {
			write(&h, *n.order)
		}
		write(&h, s.Phase)
		write(&h, s.Ticket, s.Offered, n.claim)
		write(&h, n.log...)
		write(&h, n.answers...)
	}
	write(&h, w.left, w.run, w.tickets)
	write(&h, w.excused, w.byHand, w.forced, w.damaged, w.broken != "")
	write(&h, w.grants...)
	write(&h, w.acked...)
	return h.Sum64()
}

func write[T comparable](h *maphash.Hash, all ...T) {
	for _, x := range all {
		maphash.WriteComparable(h, x)
	}
}

// visit is a state that the search has found.
type visit struct {
	parent   int32
	how      string
	recovers bool
	before   []int32 // the states that lead here without a disturbance
}

// search returns the number of states, and the shortest way to one that breaks a guarantee or cannot recover.
func search(start *situation) (states int, fault string) {
	seed := maphash.MakeSeed()
	found := map[uint64]int32{start.key(seed): 0}
	visits := []visit{{parent: -1}}
	path := func(at int32) string {
		var all []string
		for ; at > 0; at = visits[at].parent {
			all = append(all, visits[at].how)
		}
		slices.Reverse(all)
		return strings.Join(all, "; ")
	}

	// Nodes that keep winning handshakes at the same time raise the epoch without end. Such states are not judged.
	lastEpoch := start.nodes[0].saved.Heard + int64(start.left+1)*start.step + start.step/2
	lastTicket := start.tickets + start.left + 1
	queue := []*situation{start}
	next := new(situation)
	for at := int32(0); len(queue) > 0; at++ {
		w := queue[0]
		queue = queue[1:]
		if w.broken != "" {
			return len(visits), w.broken + path(at)
		}
		if visits[at].recovers = w.recovered(); max(w.nodes[0].saved.Heard, w.nodes[1].saved.Heard) > lastEpoch || w.tickets > lastTicket {
			visits[at].recovers = true
			continue
		}
		try := func(moves map[string]move, i, node, cost int) {
			for name, m := range moves {
				next.copy(w)
				next.left -= cost
				if !m(next, i) {
					continue
				}
				next.check()
				key := next.key(seed)
				to, known := found[key]
				if !known {
					to = int32(len(visits))
					found[key] = to
					visits = append(visits, visit{parent: at, how: fmt.Sprintf("%c %s", names[node], name)})
					queue = append(queue, next)
					next = new(situation)
				}
				if cost == 0 && to != at {
					visits[to].before = append(visits[to].before, at)
				}
			}
		}
		for i := range 2 {
			if w.nodes[i].running {
				try(ownMoves, i, i, 0)
			}
			if w.nodes[i].running && w.left > 0 {
				try(disturbances, i, i, 1)
			}
		}
		for c := range w.ends {
			if !w.ends[c].closed {
				try(connMoves, c, w.ends[c].node, 0)
			}
		}
	}

	var recovering []int32
	for at := range visits {
		if visits[at].recovers {
			recovering = append(recovering, int32(at))
		}
	}
	for k := 0; k < len(recovering); k++ {
		for _, at := range visits[recovering[k]].before {
			if !visits[at].recovers {
				visits[at].recovers = true
				recovering = append(recovering, at)
			}
		}
	}
	if at := slices.IndexFunc(visits, func(v visit) bool { return !v.recovers }); at >= 0 {
		return len(visits), "no fit node will lead. " + path(int32(at))
	}
	return len(visits), ""
}

func started(weak weakening, automatic bool, disturbances int) *situation {
	w := newWorld(weak, Config{Failover: automatic, EpochStep: 100}, 2)
	w.play("B joins A; A appends; A pairs B; A talks B")
	return &situation{world: *w, left: disturbances, maxStale: 1 / disturbances}
}

// empty is two nodes with automatic failover and the same configuration, before either has a log.
func empty(disturbances int) *situation {
	w := &world{step: 100}
	for i := range 2 {
		w.nodes[i].config = Config{Failover: true, Slave: true, Symmetric: true, EpochStep: w.step}
		w.restart(i, disk{id: strconv.Itoa(i), file: file{past: Past{New: true}}})
	}
	return &situation{world: *w, left: disturbances, maxStale: 1 / disturbances, excused: true}
}

// masterDown is a pair without automatic failover whose master has been killed, and is about to start again.
func masterDown(weak weakening, disturbances int) *situation {
	w := started(weak, false, disturbances)
	w.boot(0, w.nodes[0].disk)
	w.excused = true
	return w
}

// replaced is a pair without automatic failover whose slave was promoted while the master was down.
func replaced(weak weakening, disturbances int) *situation {
	w := started(weak, false, disturbances)
	w.kill(0)
	w.nodes[1].order = &order{replaces: w.nodes[1].saved.Heard}
	ownMoves["commits"](w, 1)
	w.append(1)
	w.boot(0, w.nodes[0].disk)
	w.excused = true
	return w
}

// refilling is a pair without automatic failover whose slave has a new disk, and has just reached its master.
func refilling(weak weakening, disturbances int) *situation {
	w := started(weak, false, disturbances)
	w.play("B loses-disk; B dials A; A reads B; B reads A")
	w.kill(0)
	w.excused = true
	return w
}

// Proves for every order of events that no two masters acknowledge, that no acknowledged message is lost, and that a fit
// node with all of them can come to lead without an operator once the disturbances end.
func TestSearch(t *testing.T) {
	labtest.NoRace(t, "it has one goroutine")
	disturbances := labtest.Sample(t, 1, 2)
	// With automatic failover, a second disturbance leads to millions of states and takes minutes.
	withFailover := 1
	if labtest.Full() {
		withFailover = disturbances
	}
	for name, start := range map[string]*situation{
		"failover":    started(weakening{}, true, withFailover),
		"plain":       started(weakening{}, false, disturbances),
		"founding":    empty(withFailover),
		"master down": masterDown(weakening{}, disturbances),
		"replaced":    replaced(weakening{}, disturbances),
		"refilling":   refilling(weakening{}, disturbances),
	} {
		require.False(t, start.forced, name)
		states, fault := search(start)
		require.Empty(t, fault, name)
		t.Logf("%s: %d states with %d disturbances", name, states, start.left)
	}
}

// Proves that the search finds a second master, a pair that stays without one, and each commit that is too lax.
func TestSearchFinds(t *testing.T) {
	labtest.NoRace(t, "it has one goroutine")
	spent := started(weakening{}, true, 1)
	spent.restartWitness()
	for _, tc := range []struct {
		start *situation
		fault string
	}{
		{started(weakening{grantBoth: true}, true, 1), twoMasters},
		{spent, "no fit node will lead"},
		{masterDown(weakening{flaw: lateCommit}, 1), unwanted},
		{masterDown(weakening{flaw: anyEpoch}, 2), overtaken},
		{replaced(weakening{flaw: rivalIgnored}, 1), twoMasters},
		{refilling(weakening{flaw: incompleteLeads}, 1), unfilled},
	} {
		_, fault := search(tc.start)
		require.Contains(t, fault, tc.fault)
	}
}

//go:build clientsim

package clientsim

import (
	"fmt"
	"sync"
	"time"

	"rmq/client"
	"rmq/replication/modes"
)

// longestWork is the time of the slowest handler. It spans a periodic commit.
const longestWork = 7 * time.Second

func (t *trial) someBrokers() []*node { return t.nodes[:1+t.rng.IntN(len(t.nodes))] }

func (t *trial) drawRate() int { return pick[int](t.rng, 1e6, 10e6, fastLink) }

// churn runs two producers and two consumer groups while brokers fail, the topic grows and members come and go.
func churn(t *trial) {
	tp := t.newTopic("Churn", t.someBrokers(), pick(t.rng, 1, 2, 4))
	t.pour(tp, 2*len(tp.queues), []byte("history"), 0)
	crews := []*crew{newCrew(t, "a", tp), newCrew(t, "b", tp)}
	// A broker that is killed loses the offsets of its last 5 s, which no client can help.
	positionsSaved := time.Now().Add(6 * time.Second)

	var loads sync.WaitGroup
	for range 2 {
		p := t.newApp(t.drawRate()).newProducer(tp, t.oneIn(2), t.drawCompression())
		p.callback = drawCallback(p)
		l := t.drawLoad(160, 40*time.Second)
		loads.Go(func() { p.run(l) })
	}

	for end := time.Now().Add(40 * time.Second); time.Now().Before(end); t.sleepUpTo(5 * time.Second) {
		c := pick(t.rng, crews...)
		n := pick(t.rng, tp.nodes...)
		switch t.rng.IntN(11) {
		case 0:
			n.freeze(t.oneIn(2))
		case 1:
			time.Sleep(time.Until(positionsSaved))
			n.kill()
		case 2, 3:
			t.heal()
		case 4:
			t.heal()
			t.resize(tp, len(tp.queues)/len(tp.nodes)+1+t.rng.IntN(2))
		case 5:
			go queryOffsets(pick(t.rng, t.apps...), c.name, pick(t.rng, tp.queues...))
		case 6, 7, 8:
			c.add()
		default:
			c.remove()
		}
		c.checkCommits()
	}

	t.heal()
	loads.Wait()
	t.settle()
	for _, c := range crews {
		if len(c.members) == 0 {
			c.add()
		}
	}
	for _, c := range crews {
		c.checkDelivered()
	}
}

// crew is a group whose members come and go.
type crew struct {
	*group
	firstIP string
}

func newCrew(t *trial, name string, tp *topic) *crew {
	g := t.newGroup(name, tp)
	g.fussy = t.oneIn(2)
	pause := pick(t.rng, 0, 10*time.Millisecond, 200*time.Millisecond)
	g.work = func(m *member, msg *client.MessageExt) {
		switch msg.Flag % 80 {
		case 20:
			time.Sleep(longestWork)
		case 60:
			forward(m.app, tp, msg.Flag)
		default:
			time.Sleep(pause)
		}
	}
	a := t.newApp(t.drawRate())
	g.join(a)
	g.checkPositions()
	return &crew{group: g, firstIP: a.ip}
}

// forward sends a message from a handler, through the handler's own client.
func forward(a *app, tp *topic, id int32) {
	api, err := a.client.NewProducer(client.ProducerOptions{Group: fmt.Sprint("forward-", id)})
	if err == nil { // the client may be closing
		(&producer{app: a, api: api, topic: tp, limit: timeout}).send("", []byte("forwarded"))
	}
}

// add starts a member. One that does not share its queues replaces its predecessor on the same machine.
func (c *crew) add() {
	if c.kind.broadcast || c.kind.assigns {
		c.remove()
		c.join(c.t.newAppAt(c.firstIP, c.t.drawRate()))
		return
	}
	c.join(c.t.newApp(c.t.drawRate()))
}

func (c *crew) remove() {
	if len(c.members) > 0 {
		m := pick(c.t.rng, c.members...)
		pick(c.t.rng, m.crash, m.crash, m.crash, m.leave, m.leave, m.leaveFromHandler)()
	}
}

// drawCallback returns a callback that is slow now and then, or calls the client.
func drawCallback(p *producer) func(*send) {
	closer := pick(p.t.rng, p.api.Close, p.client.Close)
	closeAt := time.Now().Add(25 * time.Second)
	act := pick(p.t.rng,
		func() {},
		func() { time.Sleep(time.Second) },
		func() { p.send("", []byte("from a callback")) },
		func() { p.sendAsync("", []byte("from a callback")) },
		func() {
			if time.Now().After(closeAt) {
				p.t.within(2*timeout, "Close in a callback", func() { closer(forever) })
			}
		},
	)
	return func(s *send) {
		if s.id%10 == 0 {
			act()
		}
	}
}

func queryOffsets(a *app, group string, q client.MessageQueue) {
	a.t.within(timeout, "MaxOffset", func() { a.client.MaxOffset(forever, q) })
	a.t.within(timeout, "OffsetAt", func() { a.client.OffsetAt(forever, q, time.Now()) })
	a.t.within(timeout, "CommittedOffset", func() { a.client.CommittedOffset(forever, group, q) })
}

// restart ends the only member of a new group before its first message. Its successor must get all that was sent meanwhile.
func restart(t *trial) {
	tp := t.newTopic("Restart", t.someBrokers(), 2)
	t.pour(tp, pick(t.rng, 0, 1, len(tp.queues)), []byte("history"), 0)
	c := newCrew(t, "a", tp)
	c.remove()
	t.resize(tp, pick(t.rng, 2, 3))
	t.newApp(fastLink).newProducer(tp, t.oneIn(2), defaultCompression).run(t.drawLoad(16, 0))
	t.settle()
	t.sleepUpTo(5 * time.Second)
	c.add()
	c.checkDelivered()
}

// sickBroker freezes or kills one broker, before or after the clients start. The queues of the others must stay in service.
func sickBroker(t *trial) {
	tp := t.newTopic("Sick", t.nodes, pick(t.rng, 1, 4, 8))
	t.pour(tp, len(tp.queues), []byte("history"), 0)
	sick := pick(t.rng, t.nodes...)
	fail := pick(t.rng, sick.kill, func() { sick.freeze(false) }, func() { sick.freeze(true) })
	early := t.oneIn(2)
	if early {
		fail()
	}
	g := t.newGroup("a", tp)
	g.join(t.newApp(fastLink))

	l := t.drawLoad(200, pick(t.rng, 10*time.Second, 10*time.Second, 40*time.Second))
	l.asyncPercent = 100
	l.burst = 1
	l.bodies.largePercent = 0
	plain := t.newApp(fastLink).newProducer(tp, false, defaultCompression)
	batched := t.newApp(fastLink).newProducer(tp, true, defaultCompression)
	var loads sync.WaitGroup
	loads.Go(func() { plain.run(l) })
	loads.Go(func() { batched.run(l) })
	if !early {
		t.sleepUpTo(3 * time.Second)
		fail()
	}
	loads.Wait()
	t.settle()
	time.Sleep(t.oneTimeout())

	checkAvoids(plain, sick)
	checkAvoids(batched, sick)
	if with, without := len(batched.failures()), len(plain.failures()); with > without*5/4+10 {
		t.violate(batchingPays, "%d sends fail with AutoBatch, %d without", with, without)
	}
	late := func(s *send) bool {
		return s.acknowledged() && t.node(s.queue) != sick && (g.owes(s) || g.finished[s.id].Sub(s.ended) > t.oneTimeout())
	}
	for _, s := range t.find(late) {
		t.violate(isolation, "%s is sick, and %s waits over a timeout for %v in %v", sick.name, g.name, s, s.queue)
	}

	plain.closeWithin(2*timeout, "Producer.Close", plain.api.Close)
	t.heal()
	batched.run(t.drawLoad(20, 0))
	t.settle()
	if len(g.members) > 0 {
		g.checkDelivered()
	}
}

// checkAvoids checks that a sick broker fails only its own keys, and other sends only until the first of them has timed out.
func checkAvoids(p *producer, sick *node) {
	var first time.Time
	for _, s := range p.failures() {
		if s.key != "" {
			if q := p.topic.queueOf(s.key); p.t.node(q) != sick {
				p.t.violate(isolation, "%s is sick, and %v for %v fails: %v", sick.name, s, q, s.err)
			}
			continue
		}
		if first.IsZero() {
			first = s.began
		}
		if after := s.began.Sub(first); after > timeout {
			p.t.violate(isolation, "%s is sick, and %v still fails %v after the first: %v", sick.name, s, after, s.err)
		}
	}
	for _, s := range p.t.find(func(s *send) bool { return s.by == p && s.err == nil && s.ended.Sub(s.began) > p.t.oneTimeout() }) {
		p.t.violate(isolation, "%s is sick, and %v takes %v", sick.name, s, s.ended.Sub(s.began))
	}
}

// fewerQueues takes queues away under a running producer. No send may fail.
func fewerQueues(t *trial) {
	const queues = 8
	tp := t.newTopic("Fewer", t.someBrokers(), queues)
	p := t.newApp(t.drawRate()).newProducer(tp, t.oneIn(2), defaultCompression)
	l := t.drawLoad(120, 3*time.Second)
	var loads sync.WaitGroup
	loads.Go(func() { p.run(l) })
	t.sleepUpTo(2 * time.Second)
	t.resize(tp, pick(t.rng, 1, 2, 5))
	loads.Wait()
	t.settle()
	for _, s := range p.failures() {
		t.violate(isolation, "%v fails after the topic has lost queues: %v", s, s.err)
	}
	t.resize(tp, queues) // so that checkStored can read them all
}

// behindProxy moves a broker to another machine, while a TCP proxy still accepts connections for the old one. No later send may fail.
func behindProxy(t *trial) {
	tp := t.newTopic("Proxy", t.nodes[:1], 4)
	p := t.newApp(fastLink).newProducer(tp, t.oneIn(2), defaultCompression)
	p.link.proxied.Store(true)
	p.send("", []byte("connect"))
	time.Sleep(time.Second)

	n := tp.nodes[0]
	n.kill()
	must(n.Move(forever))
	time.Sleep(time.Second)
	t.heal()
	time.Sleep(time.Second)

	l := t.drawLoad(40, time.Second)
	l.keyedPercent = 100
	p.run(l)
	t.settle()
	p.checkNoFailure("behind a proxy")
}

// replicas kills the leader of a further broker under a producer and a group. Consecutive seeds go through all modes.
func replicas(t *trial) {
	names := modes.Names()
	mode := names[t.seed%uint64(len(names))]
	t.note("replication mode %s", mode)
	n := t.addBroker(mode)
	tp := t.newTopic("Replicas", []*node{n}, pick(t.rng, 1, 4))
	t.pour(tp, len(tp.queues), []byte("history"), 0)
	c := newCrew(t, "a", tp)
	p := t.newApp(fastLink).newProducer(tp, t.oneIn(2), defaultCompression)
	l := t.drawLoad(80, 20*time.Second)
	var loads sync.WaitGroup
	loads.Go(func() { p.run(l) })

	time.Sleep(6 * time.Second) // for the first offsets of the group, as in churn
	t.sleepUpTo(4 * time.Second)
	n.kill()
	t.sleepUpTo(10 * time.Second)
	t.heal()
	loads.Wait()
	t.settle()
	c.checkDelivered()
}

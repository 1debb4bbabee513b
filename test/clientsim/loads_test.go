//go:build clientsim

package clientsim

import (
	"sync"
	"time"

	"rmq/client"
	"rmq/internal/base/compress"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	budgetBytes     = 64 << 20 // of the consumers of a client, and of its producers
	connectionBytes = 16 << 20
	// heapSlackBytes allows for the rounding of allocations, and for the buffers of links and brokers on the same heap.
	heapSlackBytes = 16 << 20
)

// batching sends the same load without and with AutoBatch.
func batching(t *trial) {
	tp := t.newTopic("Batching", t.someBrokers(), pick(t.rng, 1, 4, 8))
	l := t.drawLoad(pick(t.rng, 320, 320, 640, 1920), 0)
	if l.asyncPercent < 100 {
		l.goroutines = pick(t.rng, 4, 16, 64)
	}
	rate := t.drawRate()
	compression := t.drawCompression()
	type result struct {
		took                      time.Duration
		failures, requests, bytes int
	}
	measure := func(autoBatch bool) (r result) {
		p := t.newApp(rate).newProducer(tp, autoBatch, compression)
		t.sendRequests.Store(0)
		began := time.Now()
		p.run(l)
		t.settle()
		for _, s := range t.find(func(s *send) bool { return s.by == p }) {
			r.took = max(r.took, s.ended.Sub(began))
			r.bytes += len(s.body)
		}
		r.failures = len(p.failures())
		r.requests = int(t.sendRequests.Load())
		t.note("AutoBatch %v: %+v", autoBatch, r)
		return r
	}
	plain := measure(false)
	batched := measure(true)

	if batched.took > plain.took*5/4+6*t.rtt {
		t.violate(batchingPays, "%v with AutoBatch, %v without; limit %d, %d bytes/s, %+v", batched.took, plain.took, t.limitBytes, rate, l)
	}
	if batched.failures > plain.failures {
		t.violate(batchingPays, "%d sends fail with AutoBatch, %d without", batched.failures, plain.failures)
	}
	// Only messages that wait for one broker at the same time can share a request.
	crowded := l.asyncPercent == 100 || l.goroutines == 64 && l.keyedPercent == 0 && len(tp.nodes) == 1
	if most := l.messages/4 + 4*batched.bytes/t.limitBytes + 2*len(tp.queues); crowded && batched.requests > most {
		t.violate(batchingPays, "%d requests, expected at most %d; limit %d, %+v", batched.requests, most, t.limitBytes, l)
	}
}

// backlog gives the slow consumers of one client a backlog, rarely of several times their memory. Another topic must get its turn.
func backlog(t *trial) {
	full := t.newTopic("Backlog", t.someBrokers(), pick(t.rng, 1, 4, 16))
	quiet := t.newTopic("Quiet", t.someBrokers(), 1)
	bodyBytes := pourBacklog(t, full)
	before := liveHeap()

	a := t.newApp(fastLink)
	allowed := budgetBytes + heapSlackBytes
	var groups []*group
	for _, name := range pick(t.rng, []string{"a"}, []string{"a", "b"}) {
		g := t.newGroup(name, full, quiet)
		g.from = client.FromFirst
		pause := 500 * time.Millisecond
		allowed += bodyBytes
		if g.kind.polls {
			pause = 25 * time.Millisecond
			allowed += 32 * bodyBytes // the result of Poll
		}
		g.work = func(*member, *client.MessageExt) { time.Sleep(pause) }
		g.join(a)
		groups = append(groups, g)
	}
	time.Sleep(3 * time.Second)
	t.checkHeap("consumers", before, allowed)

	t.newApp(fastLink).newProducer(quiet, false, defaultCompression).send("", []byte("urgent"))
	for _, g := range groups {
		// Each queue may have a turn first: a Poll of 32 messages, or one of 20 handlers.
		turn := 25 * time.Millisecond
		if g.kind.polls {
			turn *= 32
		}
		limit := t.oneTimeout() + time.Duration(len(full.queues))*turn
		if !t.await(limit, func() bool { return !g.owes(t.sends[0]) }) {
			t.violate(isolation, "%s keeps a topic waiting for over %v behind bodies of %d bytes in %d queues",
				g.name, limit, bodyBytes, len(full.queues))
		}
	}
}

// pourBacklog fills a topic, and returns the unpacked size of its largest body.
func pourBacklog(t *trial, tp *topic) (bodyBytes int) {
	switch n := t.rng.IntN(100); {
	case n < 4:
		t.pour(tp, pick(t.rng, 0, 40), text[:10], 0) // misleads a client that estimates sizes
		bodyBytes = pick(t.rng, 100_000, 200_000, 500_000)
		packed, err := compress.Pack(nil, text[:bodyBytes], protocol.CompressionZlib)
		must(err)
		t.pour(tp, 4*budgetBytes/bodyBytes, packed, message.FlagCompressed|message.SysFlag(protocol.CompressionZlib))
	case n < 5:
		bodyBytes = min(t.limitBytes*3/4, 200_000)
		t.pour(tp, 2*budgetBytes/bodyBytes, noise[:bodyBytes], 0)
	default:
		bodyBytes = 10
		t.pour(tp, 600, text[:bodyBytes], 0)
	}
	return bodyBytes
}

func (t *trial) checkHeap(who string, before, allowed int) {
	held := liveHeap() - before
	t.note("the %s hold %d MiB", who, held>>20)
	if held > allowed {
		t.violate(boundedMemory, "the %s of a client hold %d MiB, the limit is %d", who, held>>20, allowed>>20)
	}
}

// slowPulls gives a consumer a backlog that takes its link longer than the timeout of a pull.
func slowPulls(t *trial) {
	const ideal = 50 * time.Second
	rate := pick(t.rng, 30_000, 60_000)
	if t.oneIn(20) {
		rate = 500_000
	}
	tp := t.newTopic("SlowPulls", t.someBrokers(), pick(t.rng, 1, 4, 12))
	body := noise[:pick(t.rng, 4000, 16_000)]
	n := rate * int(ideal.Seconds()) / len(body)
	g := t.newGroup("a", tp)
	g.from = client.FromFirst
	a := t.newApp(rate)
	if t.oneIn(2) {
		t.pour(tp, n, body, 0)
		g.join(a)
	} else {
		g.join(a)
		t.sleepUpTo(20 * time.Second)
		t.pour(tp, n, body, 0)
	}

	got := 0
	// A queue has one pull under way, by default of 32 messages.
	limit := ideal*3/2 + time.Duration(n/32/len(tp.queues))*t.rtt
	if !t.await(limit, func() bool { got = len(g.places); return got == n }) {
		t.violate(boundedMemory, "%s gets %d of %d messages of %d queues in %v; at %d bytes/s all take %v",
			g.name, got, n, len(tp.queues), limit, rate, ideal)
	}
	if pulled := int(a.link.down.bytes.Load()); pulled > n*len(body)*13/10 {
		t.violate(boundedMemory, "%s pulls %d bytes for a backlog of %d, at %d bytes/s", g.name, pulled, n*len(body), rate)
	}
}

// flood calls SendAsync without a pause, until it has to wait for room.
func flood(t *trial) {
	l := t.drawLoad(1400, 0)
	l.asyncPercent = 100
	if t.oneIn(40) {
		floodMemory(t, l)
		return
	}
	pick(t.rng, floodSlowLink, floodWithResends, floodOneKey)(t, l)
}

// floodSlowLink sends more than a healthy link carries in a timeout. No send may fail.
func floodSlowLink(t *trial, l load) {
	tp := t.newTopic("Flood", t.someBrokers(), pick(t.rng, 1, 4))
	rate := pick(t.rng, 250_000, 250_000, 500_000)
	l.bodies = bodies{smallBytes: pick(t.rng, 1500, 4000), largeBytes: 24_000, largePercent: pick(t.rng, 0, 0, 5), noisy: true}
	l.messages = 7 * rate / l.bodies.smallBytes
	p := t.newApp(rate).newProducer(tp, t.oneIn(2), defaultCompression)
	p.run(l)
	t.settle()
	if failed := p.failures(); len(failed) > 0 {
		t.violate(callsEnd, "%d of %d sends fail at a steady %d bytes/s, first %v: %v", len(failed), l.messages, rate, failed[0], failed[0].err)
	}
}

// floodWithResends freezes a broker under a full producer, whose callback sends each failed message once more.
func floodWithResends(t *trial, l load) {
	tp := t.newTopic("Flood", t.someBrokers(), pick(t.rng, 1, 4))
	l.bodies = bodies{smallBytes: 100}
	p := t.newApp(fastLink).newProducer(tp, t.oneIn(2), defaultCompression)
	p.callback = func(s *send) {
		if s.err != nil && string(s.body) != "again" {
			time.Sleep(time.Millisecond)
			p.sendAsync("", []byte("again"))
		}
	}
	if t.oneIn(2) {
		p.send("", []byte("connect"))
	}
	tp.nodes[0].freeze(t.oneIn(2))
	var loads sync.WaitGroup
	loads.Go(func() { p.run(l) })
	time.Sleep(5 * time.Second)
	t.heal()
	loads.Wait()
	t.settle()
}

// floodOneKey fills a producer with messages for a frozen broker. Another goroutine must still reach the other broker.
func floodOneKey(t *trial, l load) {
	tp := t.newTopic("Flood", t.nodes[:2], 1)
	p := t.newApp(fastLink).newProducer(tp, t.oneIn(2), defaultCompression)
	const sickKey, healthyKey = "a", "b"
	t.node(tp.queueOf(sickKey)).freeze(t.oneIn(2))
	var loads sync.WaitGroup
	loads.Go(func() {
		for range 2 * l.messages {
			p.sendAsync(sickKey, text[:20])
		}
	})
	var waited time.Duration
	for range 40 {
		time.Sleep(100 * time.Millisecond)
		waited += t.measure("SendAsync", func() { p.sendAsync(healthyKey, text[:20]) })
	}
	loads.Wait()
	t.settle()
	failed := t.find(func(s *send) bool { return s.key == healthyKey && s.err != nil })
	if len(failed) > 0 || waited > t.oneTimeout() {
		t.violate(isolation, "beside a flood to a frozen broker, sends to another wait %v for room, and %d fail", waited, len(failed))
	}
}

// floodMemory sends twice the producers' memory to a frozen broker.
func floodMemory(t *trial, l load) {
	tp := t.newTopic("Flood", t.nodes[:1], 4)
	l.bodies = bodies{smallBytes: 256 << 10, noisy: t.oneIn(2)}
	l.messages = 2 * budgetBytes / l.bodies.smallBytes
	p := t.newApp(fastLink).newProducer(tp, t.oneIn(2), protocol.CompressionLZ4) // zlib would take seconds
	p.send("", []byte("connect"))
	before := liveHeap()
	tp.nodes[0].freeze(false)
	var loads sync.WaitGroup
	loads.Go(func() { p.run(l) })
	for range 2 {
		time.Sleep(2500 * time.Millisecond)
		t.checkHeap("producers", before, budgetBytes+connectionBytes+heapSlackBytes)
	}
	p.close()
	loads.Wait()
}

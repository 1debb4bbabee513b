//go:build clientsim

package clientsim

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rmq/client"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// slowness is a way in which a broker becomes slow.
type slowness struct {
	sync     time.Duration
	detour   time.Duration // added to the round trip
	diskRate int           // bytes a second; 0: any
	linkRate int
	floor    int // bytes a second that must get through
}

const offeredRate = 400_000 // bytes a second

// Waits cost latency only. With the last two a large window would fail sends.
var slownesses = []slowness{
	{sync: 400 * time.Millisecond, linkRate: fastLink, floor: 300_000},
	{sync: 900 * time.Millisecond, linkRate: fastLink, floor: 150_000},
	{detour: 700 * time.Millisecond, linkRate: fastLink, floor: 300_000},
	{sync: 300 * time.Millisecond, linkRate: 200_000, floor: 100_000},
	{diskRate: 200_000, linkRate: fastLink, floor: 130_000},
}

// slowBroker slows the responses down under a steady stream of SendAsync.
func slowBroker(t *trial) {
	const healthy, adapting, measured = time.Second, 15 * time.Second, 8 * time.Second
	how := pick(t.rng, slownesses...)
	var slow atomic.Bool
	defer slow.Store(false)
	t.nodes[0].restartWithSlowDisk(how, &slow)
	tp := t.newTopic("Slow", t.nodes[:1], 4)
	p := t.newApp(how.linkRate).newProducer(tp, t.oneIn(2), defaultCompression)
	time.AfterFunc(healthy, func() {
		slow.Store(true)
		p.link.detour.Store(int64(how.detour / 2))
	})

	// A message by key waits for two requests, and each for up to two syncs. A long path adds too much to that.
	keyed := t.oneIn(3) && 4*how.sync < timeout && t.rtt+how.detour < 100*time.Millisecond
	body := noise[:4000]
	began := time.Now()
	for i := 0; time.Since(began) < healthy+adapting+measured; i++ {
		time.Sleep(time.Until(began.Add(transferTime(i*len(body), offeredRate))))
		key := ""
		if keyed {
			key = fmt.Sprint(i % 16)
		}
		p.sendAsync(key, body)
	}
	from := time.Now().Add(-measured)
	rate := len(t.find(func(s *send) bool { return s.acknowledged() && s.ended.After(from) })) * len(body) / int(measured.Seconds())
	t.note("%d bytes/s with %+v, by key %v", rate, how, keyed)
	if rate < how.floor {
		t.violate(boundedMemory, "%d bytes/s with %+v, by key %v, AutoBatch %v", rate, how, keyed, p.autoBatch)
	}
	t.settle()
	p.checkNoFailure(fmt.Sprintf("with %+v", how))
}

// restartWithSlowDisk gives the broker sync flush, and a new disk that is slow while the flag is set.
func (n *node) restartWithSlowDisk(how slowness, slow *atomic.Bool) {
	n.kill()
	time.Sleep(time.Second) // for its connections to end
	// One segment takes the whole scenario, since each new one costs further syncs.
	m := n.Nodes[0]
	m.Disk = vfstest.NewHeap()
	m.Conf.Set("mappedFileSizeCommitLog=12582912", "flushDiskType=SYNC_FLUSH")
	delete(m.Conf, "maxMessageSize") // it would bound the throughput by key
	delay := func(c vfstest.Call) {
		switch {
		case !slow.Load():
		case c.Op == vfs.OpSync:
			time.Sleep(how.sync)
		case c.Op == vfs.OpWrite && how.diskRate > 0 && c.Len%4096 != 0: // whole pages are the zeros of a new segment
			time.Sleep(transferTime(int(c.Len), how.diskRate))
		}
	}
	m.Mount = func(disk vfs.FS) vfs.FS {
		faulty := vfstest.NewFaulty(disk)
		faulty.Before(delay)
		return faulty
	}
	must(n.Launch(forever))
}

func (p *producer) checkNoFailure(where string) {
	if failed := p.failures(); len(failed) > 0 {
		p.t.violate(callsEnd, "%d sends fail %s, first %v: %v", len(failed), where, failed[0], failed[0].err)
	}
}

// sendQuota floods a topic that has a quota. No send may fail, the quota must be used, and another topic must not wait.
func sendQuota(t *trial) {
	const messages = 480
	rate := pick(t.rng, 5, 20, 50)
	l := t.drawLoad(messages, 0)
	l.goroutines = pick(t.rng, 1, 4, 40)
	l.bodies = bodies{smallBytes: pick(t.rng, 100, 3000)}
	limited := &topic{name: "Limited", nodes: t.someBrokers()}
	limited.attributes = pick(t.rng, fmt.Sprint("+quota.send.messages=", rate), fmt.Sprint("+quota.send.bytes=", rate*l.bodies.smallBytes))
	t.resize(limited, pick(t.rng, 1, 4))
	free := t.newTopic("Free", limited.nodes, 1)

	var producers []*producer
	var loads sync.WaitGroup
	began := time.Now()
	clients := pick(t.rng, 1, 1, 3)
	l.messages /= clients
	for range clients {
		p := t.newApp(fastLink).newProducer(limited, t.oneIn(2), defaultCompression)
		p.limit = patience
		producers = append(producers, p)
		loads.Go(func() { p.run(l) })
	}

	time.Sleep(timeout)
	neighbour := *producers[0]
	neighbour.topic = free
	for range 20 {
		neighbour.sendAsync("", text[:1000])
	}
	loads.Wait()
	t.settle()

	for _, p := range append(producers, &neighbour) {
		p.checkNoFailure("at " + limited.attributes)
	}
	for _, s := range t.find(func(s *send) bool {
		return s.by == &neighbour && s.ended.Sub(began) > timeout+4*t.rtt+50*time.Millisecond
	}) {
		t.violate(isolation, "beside a topic at its quota, %v ends after %v", s, s.ended.Sub(began)-timeout)
	}
	ideal := transferTime(messages, rate)
	if l.asyncPercent < 100 {
		ideal += messages * t.rtt / time.Duration(l.goroutines)
	}
	if took := time.Since(began); took > ideal*5/4+timeout {
		t.violate(boundedMemory, "%v for sends that take %v at %s; %+v", took, ideal, limited.attributes, l)
	}
}

// receiveQuota gives two consumer groups of one client a backlog. The quota of one must not slow the other down.
func receiveQuota(t *trial) {
	const messages = 600
	mail := t.newTopic("Mail", t.nodes[:1], 32)
	orders := t.newTopic("Orders", t.nodes[:1], 2)
	t.pour(mail, 320, noise[:4000], 0)
	t.pour(orders, messages, noise[:1000], 0)
	read := func(name string, a *app) time.Duration {
		g := t.newGroup(name, orders)
		g.from = client.FromFirst
		began := time.Now()
		g.join(a)
		t.await(patience, func() bool { return len(g.places) == messages })
		return time.Since(began)
	}
	rate := t.drawRate()
	apart := read("apart", t.newApp(rate))

	limited := t.newGroup("limited", mail)
	limited.from = client.FromFirst
	config := protocol.NewSubscriptionGroupConfig(limited.name)
	config.Attributes = map[string]string{"+quota.receive.messages": pick(t.rng, "2", "20", "40")}
	req := virtual.Request(codec.RequestUpdateAndCreateSubscriptionGroup)
	req.Body = codec.EncodeBody(config)
	t.call(mail.nodes[0], req)
	a := t.newApp(rate)
	limited.join(a)
	t.sleepUpTo(4 * time.Second)
	if together := read("together", a); together > 2*apart+20*t.rtt+200*time.Millisecond {
		t.violate(isolation, "a backlog takes %v beside a group with %v, and %v alone", together, config.Attributes, apart)
	}
}

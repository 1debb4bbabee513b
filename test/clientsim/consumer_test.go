//go:build clientsim

package clientsim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"rmq/client"
)

// kind is a way to consume.
type kind struct {
	name      string
	polls     bool
	assigns   bool
	ordered   bool
	broadcast bool
}

var kinds = []kind{
	{name: "pull", polls: true},
	{name: "assign", polls: true, assigns: true},
	{name: "push"},
	{name: "ordered", ordered: true},
	{name: "broadcast", broadcast: true},
}

// group is a consumer group, and the record of its deliveries.
type group struct {
	t         *trial
	name      string
	kind      kind
	topics    []*topic
	from      client.ConsumeFrom
	work      func(m *member, msg *client.MessageExt) // processes a message; may be nil
	fussy     bool                                    // handlers fail some messages once, and pull consumers call Commit now and then
	offsetDir string
	members   []*member

	// Guarded by trial.mu.
	finished map[int32]time.Time // the first time, by id
	rejected map[int32]bool
	next     map[client.MessageQueue]int64 // after the highest finished offset
	places   map[place]bool                // of all finished messages, also those without an id
}

type place struct {
	queue  client.MessageQueue
	offset int64
}

// member is a consumer of a group.
type member struct {
	*app
	g        *group
	closer   func(context.Context) error
	pull     *client.PullConsumer
	stopPoll context.CancelFunc
	polling  sync.WaitGroup
	lastAct  atomic.Pointer[func()] // the next handler calls it
}

func (t *trial) newGroup(name string, topics ...*topic) *group {
	k := pick(t.rng, kinds...)
	name = fmt.Sprintf("%s-%s-%s", t.name, name, k.name)
	return &group{
		t:         t,
		name:      name,
		kind:      k,
		topics:    topics,
		offsetDir: filepath.Join(t.dir, name),
		finished:  map[int32]time.Time{},
		rejected:  map[int32]bool{},
		next:      map[client.MessageQueue]int64{},
		places:    map[place]bool{},
	}
}

func (g *group) queues() (all []client.MessageQueue) {
	for _, tp := range g.topics {
		all = append(all, tp.queues...)
	}
	return all
}

// join starts a member in a.
func (g *group) join(a *app) {
	g.t.note("%s joins %s, %d bytes/s", a.ip, g.name, a.link.rate)
	m := &member{app: a, g: g, stopPoll: func() {}}
	g.members = append(g.members, m)
	start := m.startPush
	if g.kind.polls {
		start = m.startPull
	}
	if err := start(); err != nil {
		g.t.violate(isolation, "a member of %s does not start: %.200q", g.name, err)
		m.leave()
	}
}

func (m *member) startPush() error {
	g := m.g
	o := client.PushConsumerOptions{Group: g.name, Handler: m.handle, Ordered: g.kind.ordered, From: g.from, OffsetDir: g.offsetDir}
	if g.kind.broadcast {
		o.Model = client.Broadcasting
		must(os.MkdirAll(g.offsetDir, 0o700))
	}
	c, err := m.client.NewPushConsumer(o)
	must(err)
	m.closer = c.Close
	for _, tp := range g.topics {
		must(c.Subscribe(tp.name, client.Expression{}))
	}
	m.t.within(timeout, "Start", func() { err = c.Start(forever) })
	return err
}

func (m *member) startPull() error {
	c, err := m.client.NewPullConsumer(client.PullConsumerOptions{Group: m.g.name, From: m.g.from})
	must(err)
	m.closer = c.Close
	m.pull = c
	if m.g.kind.assigns {
		m.assign()
	} else {
		for _, tp := range m.g.topics {
			m.t.within(timeout, "Subscribe", func() { err = errors.Join(err, c.Subscribe(forever, tp.name, client.Expression{})) })
		}
	}
	ctx, cancel := context.WithCancel(forever)
	m.stopPoll = cancel
	m.polling.Go(func() {
		for polls := 1; ctx.Err() == nil; polls++ {
			msgs, err := c.Poll(ctx)
			if err != nil {
				return
			}
			m.handle(ctx, msgs)
			if m.g.fussy && polls%10 == 0 {
				m.t.within(timeout, "Commit", func() { c.Commit(forever) })
			}
		}
	})
	return err
}

// assign gives a pull consumer all queues. Those of a sick broker cause an error, and need another call.
func (m *member) assign() {
	m.t.within(timeout, "Assign", func() { m.pull.Assign(forever, m.g.queues()...) })
}

// handle processes the messages of one call of the handler, or of one Poll.
func (m *member) handle(_ context.Context, msgs []*client.MessageExt) error {
	for _, msg := range msgs {
		if m.g.work != nil {
			m.work(func() { m.g.work(m, msg) })
		}
		if m.killed.Load() || m.g.rejects(msg.Flag) {
			return errors.New("not processed")
		}
		m.g.finish(msg)
	}
	if act := m.lastAct.Swap(nil); act != nil {
		m.work(*act)
	}
	return nil
}

// rejects reports whether the handler fails this delivery. Pull consumers would not get it again.
func (g *group) rejects(id int32) bool {
	g.t.mu.Lock()
	defer g.t.mu.Unlock()
	if !g.fussy || g.kind.polls || id%37 != 1 || g.rejected[id] {
		return false
	}
	g.rejected[id] = true
	return true
}

func (g *group) finish(msg *client.MessageExt) {
	var skips, corrupt bool
	g.t.locked(func() {
		next, begun := g.next[msg.Queue]
		skips = begun && msg.QueueOffset > next
		corrupt = msg.Flag != 0 && !bytes.Equal(msg.Body, g.t.sends[msg.Flag-1].body)
		g.next[msg.Queue] = max(next, msg.QueueOffset+1)
		g.places[place{msg.Queue, msg.QueueOffset}] = true
		if g.finished[msg.Flag].IsZero() {
			g.finished[msg.Flag] = time.Now()
		}
	})
	if skips && g.kind.ordered {
		g.t.violate(inOrder, "%s gets offset %d of %v before an earlier one", g.name, msg.QueueOffset, msg.Queue)
	}
	if corrupt {
		g.t.violate(atLeastOnce, "%s gets message %d with another body", g.name, msg.Flag)
	}
}

func (m *member) unlist() {
	m.g.members = slices.DeleteFunc(m.g.members, func(other *member) bool { return other == m })
}

// leave ends the process in order.
func (m *member) leave() {
	m.unlist()
	m.stopPoll()
	m.polling.Wait()
	m.closeWithin(timeout, "Close of a consumer", m.closer)
	m.close()
}

// leaveFromHandler has the next handler close the consumer or the whole client, if a message arrives soon.
func (m *member) leaveFromHandler() {
	closer := pick(m.t.rng, m.closer, m.client.Close)
	done := make(chan struct{})
	m.lastAct.Store(new(func() {
		m.t.note("a handler closes %s", m.ip)
		m.t.within(2*timeout+longestWork, "Close in a handler", func() { closer(forever) })
		close(done)
	}))
	time.Sleep(2 * time.Second)
	if m.lastAct.Swap(nil) == nil {
		<-done
	}
	m.leave()
}

// crash kills the process. Its successor gets the offset files as they are now.
func (m *member) crash() {
	m.unlist()
	if g := m.g; g.kind.broadcast {
		synctest.Wait()
		must(os.CopyFS(g.offsetDir+"+", os.DirFS(g.offsetDir)))
		g.offsetDir += "+"
	}
	m.kill()
}

// owes reports whether the group has yet to finish s. The caller holds trial.mu.
func (g *group) owes(s *send) bool { return s.acknowledged() && g.finished[s.id].IsZero() }

// checkPositions checks that the brokers have an offset for every queue.
func (g *group) checkPositions() {
	for _, q := range g.queues() {
		if !g.kind.broadcast && g.t.committed(g.name, q) < 0 {
			g.t.violate(atLeastOnce, "%s has started, and has no stored position in %v", g.name, q)
		}
	}
}

// checkCommits checks that no stored offset has passed an unfinished message, unless that has gone to the retry topic.
func (g *group) checkCommits() {
	if g.kind.broadcast {
		return
	}
	committed := map[client.MessageQueue]int64{}
	for _, q := range g.queues() {
		committed[q] = g.t.committed(g.name, q)
	}
	for _, s := range g.t.find(func(s *send) bool { return g.owes(s) && !g.rejected[s.id] && s.offset < committed[s.queue] }) {
		g.t.violate(atLeastOnce, "%s has committed %d in %v, and has not finished %v at %d", g.name, committed[s.queue], s.queue, s, s.offset)
	}
}

// checkDelivered waits until the group has finished every acknowledged message.
func (g *group) checkDelivered() {
	for tries := 0; g.kind.assigns && tries < 10 && len(g.members[0].pull.Assigned()) < len(g.queues()); tries++ {
		time.Sleep(time.Second)
		g.members[0].assign()
	}
	if g.t.await(patience, func() bool { return !slices.ContainsFunc(g.t.sends, g.owes) }) {
		return
	}
	lost := g.t.find(g.owes)
	for _, s := range lost {
		g.t.violate(atLeastOnce, "%s never gets %d messages, first %v at %d of %v", g.name, len(lost), s, s.offset, s.queue)
	}
}

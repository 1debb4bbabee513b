//go:build explore

package explore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/batches"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// event is something that can happen to a world.
type event struct {
	name string
	// cannot says why it cannot happen now, or "".
	cannot func(w *world) string
	do     func(w *world) error
}

// all are the events. Where one names a node it is found when the event happens.
var all = []event{
	{"send", noLeader, func(w *world) error {
		for i := range 4 {
			if w.set.batch && i > 0 {
				w.sendBatch("plain", i%queues)
			} else {
				w.send("plain", i%queues, 0, nil)
			}
		}
		return nil
	}},
	{"delay", noLeader, func(w *world) error {
		w.send("delayed", 0, time.Second, []string{"DELAY", "1"})
		w.send("delayed", 1, 5*time.Second, []string{"DELAY", "2"})
		return nil
	}},
	{"timer", noLeader, func(w *world) error {
		for i, wait := range []time.Duration{300 * time.Millisecond, 4 * time.Second} {
			w.send("timed", i%queues, wait, []string{"TIMER_DELAY_MS", strconv.FormatInt(wait.Milliseconds(), 10)})
		}
		return nil
	}},
	{"transaction", noLeader, func(w *world) error {
		w.transaction(message.FlagCommit)
		w.transaction(message.FlagRollback)
		return nil
	}},
	{"consume", noLeader, func(w *world) error {
		_, err := w.books.consume(w.leader())
		w.log.note("the group: %v", err) // a node may be on its way out
		return nil
	}},
	{"administer", noLeader, (*world).administer},
	{"stop leader", noLeader, func(w *world) error {
		return w.leader().stop()
	}},
	{"kill leader", noLeader, func(w *world) error {
		w.leader().kill()
		return nil
	}},
	{"cut power of leader", noLeader, func(w *world) error {
		w.cutPower(w.leader())
		return nil
	}},
	{"stop other", noOther, func(w *world) error { return w.other().stop() }},
	{"kill other", noOther, func(w *world) error {
		w.other().kill()
		return nil
	}},
	{"cut power of other", noOther, func(w *world) error {
		w.cutPower(w.other())
		return nil
	}},
	{"cut power of all", nothingRuns, func(w *world) error {
		for _, m := range w.nodes {
			if m.Running() {
				w.cutPower(m)
			}
		}
		return nil
	}},
	{"start", nothingToStart, func(w *world) error { return w.nextToStart().start() }},
	{"isolate leader", func(w *world) string {
		switch {
		case len(w.nodes) == 1:
			return "one node has no links"
		case w.cutOff != nil:
			return "a node is cut off"
		}
		return noLeader(w)
	}, func(w *world) error {
		w.setCutOff(w.leader(), true)
		return nil
	}},
	{"narrow links of leader", func(w *world) string {
		if w.narrow != nil {
			return "a node has narrow links"
		}
		return cmp.Or(noOther(w), noLeader(w))
	}, (*world).narrowLeader},
	{"cut link of pair", noWitness, func(w *world) error {
		w.setApart(true)
		return nil
	}},
	{"switch witness", noWitness, (*world).switchWitness},
	{"slow disk of leader", noLeader, (*world).slowLeader},
	{"slow disks", func(*world) string { return "" }, (*world).slowAll},
	{"heal", func(w *world) string {
		if w.cutOff == nil && !w.sick() {
			return "all links and drives are sound"
		}
		return ""
	}, func(w *world) error {
		w.heal()
		return nil
	}},
	{"promote other", noOther, (*world).promote},
	{"wipe slave", noSlaveToWipe, (*world).wipeSlave},
	{"corrupt", func(*world) string { return "" }, (*world).corrupt},
	{"fill", func(w *world) string { return cmp.Or(noBucket(w), noLeader(w)) }, (*world).fill},
	{"switch bucket", noBucket, func(w *world) error { // away, or back
		w.bucket.away.Store(!w.bucket.away.Load())
		return nil
	}},
	{"wait for deletions", noBucket, func(w *world) error {
		w.load.stop()
		time.Sleep(15*time.Minute + time.Duration(w.rng.IntN(60))*time.Millisecond)
		return nil
	}},
	{"wait", func(*world) string { return "" }, func(w *world) error {
		time.Sleep(12 * time.Second)
		return w.checkProgress()
	}},
}

func noLeader(w *world) string {
	if w.leader() == nil {
		return "nobody leads"
	}
	return ""
}

func noOther(w *world) string {
	switch {
	case len(w.nodes) == 1:
		return "there is one node"
	case w.other() == nil:
		return "no other node runs"
	}
	return ""
}

func nothingRuns(w *world) string {
	if len(w.ended) == len(w.nodes) {
		return "no node runs"
	}
	return ""
}

func nothingToStart(w *world) string {
	switch {
	case len(w.ended) == 0:
		return "all nodes run"
	case w.nextToStart().mayLackLog() && (w.cutOff != nil || w.narrow != nil || w.apart):
		return "a start would wait for a replica that is cut off"
	case w.nextToStart().mayLackLog() && w.bucket.away.Load():
		return "a start would wait for the bucket"
	}
	return ""
}

// mayLackLog reports whether a start may have to fetch a part of the log: it is corrupt, or nothing proves that it was deleted.
func (m *machine) mayLackLog() bool { return m.logHit || slices.Contains(m.everHit, "state") }

// nextToStart returns the node that ended first. One that may lack a part of its log comes last: its start waits for the others.
func (w *world) nextToStart() *machine {
	if w.ended[0].mayLackLog() && len(w.ended) > 1 {
		return w.ended[1]
	}
	return w.ended[0]
}

// send sends a message to the leader and notes the answer.
func (w *world) send(kind string, queue int, wait time.Duration, props []string) *entry {
	leader := w.leader()
	e := &entry{kind: kind, queue: queue, by: leader, due: time.Now().Add(wait)}
	w.books.enter(e)
	if leader == nil {
		return e
	}
	resp, err := w.clients.Call(leader, sendRequest(topic, queue, e.body, 0, props))
	w.books.answer(resp, err, e)
	return e
}

// sendBatch sends four messages in one request, and notes the response for each.
func (w *world) sendBatch(kind string, queue int) {
	leader := w.leader()
	if leader == nil {
		return
	}
	n := w.batches.Add(1)
	b := batches.Batch{Form: batches.Form(n % uint64(batches.Zstd)), First: 4 * n}
	var all [4]*entry
	for i := range all {
		all[i] = &entry{kind: kind, queue: queue, by: leader, due: time.Now()}
		w.books.enter(all[i])
		b.Add([]byte(all[i].body))
	}
	resp, err := w.clients.Call(leader, b.Request(sendRequest(topic, queue, "", 0, nil)))
	w.books.answer(resp, err, all[:]...)
}

// transaction sends half a message and ends it.
func (w *world) transaction(outcome message.SysFlag) {
	leader := w.leader()
	e := &entry{kind: "transaction", by: leader, never: outcome == message.FlagRollback}
	w.books.enter(e)
	if leader == nil {
		return
	}
	resp, err := w.clients.Call(leader, sendRequest(topic, 0, e.body, message.FlagPrepared, []string{"TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", e.body}))
	w.books.answer(resp, err, e)
	if e.told < alone {
		return
	}
	half := e.told
	e.told = unknown
	end, err := w.clients.Call(leader, request(codec.RequestEndTransaction, "producerGroup", "PG", "tranStateTableOffset", resp.GetString("queueOffset"),
		"commitLogOffset", strconv.FormatInt(e.pos, 10), "commitOrRollback", strconv.Itoa(int(outcome)), "msgId", e.body))
	if err == nil && end.Code == int32(protocol.ResponseSuccess) {
		e.told = half
		e.pos = max(e.pos, leader.Status().Written-1) // the commit is a later record, and no producer here repeats it
	}
}

// administer creates a topic and a group.
func (w *world) administer() error {
	leader := w.leader()
	name := fmt.Sprintf("made-%d", len(w.books.entries))
	resp, err := w.clients.Call(leader, request(codec.RequestUpdateAndCreateTopic, "topic", name, "defaultTopic", "TBW102", "readQueueNums", "1",
		"writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false"))
	if err == nil && resp.Code == int32(protocol.ResponseSuccess) {
		w.books.table("topic", name, leader)
	}
	req := request(codec.RequestUpdateAndCreateSubscriptionGroup)
	req.Body = []byte(`{"groupName":"` + name + `"}`)
	resp, err = w.clients.Call(leader, req)
	if err == nil && resp.Code == int32(protocol.ResponseSuccess) {
		w.books.table("group", name, leader)
	}
	return nil
}

// cutPower takes the power from a machine.
func (w *world) cutPower(m *machine) {
	st := m.Status()
	m.Unplug() // so that it acknowledges nothing that the books do not have yet
	w.books.beforeCut(m, st)
	m.cut()
}

// actor does something all the time until it is stopped.
type actor struct {
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func (a *actor) start(act func(ctx context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	a.done.Go(func() { act(ctx) })
}

func (a *actor) stop() {
	if a.cancel != nil {
		a.cancel()
		a.done.Wait()
	}
}

// produce sends ten messages a second, singly or in batches.
func (w *world) produce(ctx context.Context) {
	if w.set.batch {
		for range run.Ticks(ctx, 400*time.Millisecond) {
			w.sendBatch("load", 1)
		}
		return
	}
	for range run.Ticks(ctx, 100*time.Millisecond) {
		w.send("load", 1, 0, nil)
	}
}

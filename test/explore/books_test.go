//go:build explore

package explore

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

const (
	topic  = "T"
	queues = 2
	group  = "G"
	stays  = "Stays" // the group of the consumer that stays
)

// promise is what a client was told of a message.
type promise int

const (
	refused promise = iota // nothing is stored
	unknown                // the outcome is not known
	alone                  // stored on the node that answered
	stored                 // stored as its mode says
)

// entry is a message that was sent.
type entry struct {
	kind    string
	body    string
	queue   int
	told    promise
	pos     int64     // where the log has what was sent
	at      time.Time // when it was answered
	by      *machine  // who took it
	due     time.Time // nobody may see it before
	never   bool      // nobody may see it at all
	synced  bool      // on the disk whatever the flush mode is
	excused string    // why it may be lost
}

// books are all promises to clients.
type books struct {
	w       *world
	history ledger.History // the audit adds the entries to it

	mu         sync.Mutex // the load writes beside the events
	entries    []*entry
	waits      time.Time // what is delayed has come by then
	newest     int64     // epoch of the leaders that clients have met
	split      bool      // clients went from a promoted node to an older master: see twoWriters
	underWay   []*entry  // at a promotion
	promotions int       // that have succeeded
}

// failure is a broken promise.
type failure struct {
	kind string
	text string
}

func (f *failure) Error() string { return f.kind + ": " + f.text }

func broken(kind, format string, args ...any) error {
	return &failure{kind, fmt.Sprintf(format, args...)}
}

// enter gives a message that will be sent its body.
func (b *books) enter(e *entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.entries = append(b.entries, e)
	e.body = fmt.Sprintf("%s-%d", e.kind, len(b.entries))
	if e.due.After(b.waits) {
		b.waits = e.due
	}
}

// answer notes what the client was told of the messages of a request.
func (b *books) answer(resp *codec.Command, err error, all ...*entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, e := range all {
		b.answerOne(e, i, resp, err)
	}
}

func (b *books) answerOne(e *entry, index int, resp *codec.Command, err error) {
	e.at = time.Now()
	switch {
	case err != nil:
		e.told = unknown
	case resp.Code == int32(protocol.ResponseSuccess):
		e.told = stored
	case b.w.set.topology.failsOver() && strings.Contains(string(resp.Remark), "[UNKNOWN_OUTCOME]"): // whatever the code: the next leader may lack it
		e.told = unknown
	case resp.Code >= int32(protocol.ResponseFlushDiskTimeout) && resp.Code <= int32(protocol.ResponseFlushSlaveTimeout):
		e.told = alone
	case strings.Contains(string(resp.Remark), "[UNKNOWN_OUTCOME]"):
		e.told = unknown
	default:
		e.told = refused
	}
	b.secondMaster(e)
	if e.told < alone {
		return
	}
	ids := strings.Split(resp.GetString("msgId"), ",") // one for an inner batch
	if at, err := message.ParseID(ids[min(index, len(ids)-1)]); err == nil {
		e.pos = at.Pos
	}
}

// table notes that an operator was told that something is there. Whether a slave has it too the answer does not say.
func (b *books) table(kind, name string, by *machine) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := &entry{kind: kind, body: name, told: alone, at: time.Now(), by: by, pos: by.Status().Written - 1, synced: true}
	b.entries = append(b.entries, e)
	b.secondMaster(e)
}

// meet notes which nodes have everything again.
func (b *books) meet() {
	leader := b.w.leader()
	if leader == nil {
		return
	}
	b.note(leader)
	lead := leader.Status()
	all := true
	for _, m := range b.w.nodes {
		st := m.Status()
		follows := st.Role == replication.Follower && st.Leader != "" && st.Epoch == lead.Epoch // else it may have as many bytes of its own
		if m == leader || m.Running() && m != b.w.cutOff && follows && st.Written >= lead.Written {
			m.forgot, m.wiped, m.met = false, false, time.Now()
		} else {
			all = false
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if all { // every node has heard of the last promotion
		clear(b.w.promoted)
	}
}

// note is called when clients meet a leader.
func (b *books) note(leader *machine) {
	epoch := leader.Status().Epoch
	b.mu.Lock()
	defer b.mu.Unlock()
	b.split = b.split || epoch < b.newest && len(b.w.promoted) > 0 && !leader.warned
	b.newest = max(b.newest, epoch)
}

// read returns the messages of a queue as the leader gives them out.
func (b *books) read(m *machine, topic string, queue int) (all []message.Record, err error) {
	for offset := int64(0); ; {
		part, next, err := b.w.clients.Pull(m, "auditor", topic, queue, offset)
		if err != nil {
			return nil, err
		}
		if len(part) == 0 && next == offset {
			return all, nil
		}
		all = append(all, part...)
		offset = next
	}
}

// audit compares what can be read with what was promised.
func (b *books) audit() error {
	leader := b.w.leader()
	found := ledger.Found{}
	var first [queues]int64
	for queue := range queues {
		all, err := b.read(leader, topic, queue)
		if err != nil {
			return broken("unreadable", "queue %d at %s: %v", queue, leader.ID, err)
		}
		if len(all) > 0 {
			first[queue] = all[0].QueueOffset
		}
		for i, r := range all {
			if r.QueueOffset != first[queue]+int64(i) {
				return broken("hole", "queue %d has offset %d at place %d", queue, r.QueueOffset, i)
			}
			found.Add(string(r.Body), ledger.Copy{Stored: time.UnixMilli(r.StoreTimestamp)})
		}
	}
	for queue, offset := range first {
		if offset > 0 && !b.mayBeginAt(queue, offset, func(body string) bool { return len(found[body]) > 0 }) {
			return broken("hole", "queue %d begins at offset %d", queue, offset)
		}
	}
	owed := ledger.Found{} // to the groups
	for _, e := range b.entries {
		if e.synced || e.body == "" { // it is about a table
			continue
		}
		b.history.Send(b.message(e))
		if e.excused == "" {
			owed[e.body] = found[e.body]
		}
	}
	v := b.history.Audit(found)
	if !b.split {
		for _, name := range []string{group, stays, popGroup} {
			v = append(v, b.history.AuditGroup(name, owed)...)
		}
	}
	if len(v) > 0 {
		return broken(string(v[0].Kind), "%v", v.Err())
	}
	return b.auditTables(leader)
}

// message returns the guarantees of an entry, after the faults of the story.
func (b *books) message(e *entry) ledger.Message {
	m := ledger.Message{ID: e.body, Due: e.due, Excuse: e.excused}
	switch e.told {
	case refused:
		m.Response = ledger.Rejected
	case alone, stored:
		m.Response = ledger.Acknowledged
	}
	if e.never {
		m.Transaction = ledger.RolledBack
	}
	return m
}

// finish notes that a group is done with a message.
func (b *books) finish(group, body string) {
	b.history.Deliver(body, ledger.Delivery{Group: group, Finished: true})
}

// auditTables looks for what operators were told to be there.
func (b *books) auditTables(leader *machine) error {
	for kind, code := range map[string]codec.RequestCode{"topic": codec.RequestGetAllTopicConfig, "group": codec.RequestGetAllSubscriptionGroupConfig} {
		resp, err := b.w.clients.Call(leader, request(code))
		if err != nil {
			return broken("unreadable", "%ss of %s: %v", kind, leader.ID, err)
		}
		for _, e := range b.entries {
			if e.kind == kind && e.excused == "" && !strings.Contains(string(resp.Body), strconv.Quote(e.body)) {
				return broken("forgotten", "%s %s was created, and %s does not have it", kind, e.body, leader.ID)
			}
		}
	}
	return nil
}

// consume has the group read on from where it is, and commit. It returns how many messages came.
func (b *books) consume(m *machine) (n int, err error) {
	for queue := range queues {
		id := strconv.Itoa(queue)
		from, err := b.committed(m, group, queue)
		if err != nil {
			return n, err
		}
		for {
			all, next, err := b.w.clients.Pull(m, group, topic, queue, from)
			if err != nil {
				return n, err
			}
			if len(all) == 0 && next == from {
				break
			}
			for _, r := range all {
				b.finish(group, string(r.Body))
			}
			n += len(all)
			from = next
		}
		if _, err := b.w.clients.Call(m, request(codec.RequestUpdateConsumerOffset, "consumerGroup", group, "topic", topic, "queueId", id,
			"commitOffset", strconv.FormatInt(from, 10))); err != nil {
			return n, err
		}
	}
	return n, nil
}

// committed returns the offset at which a new member of a group begins.
func (b *books) committed(m *machine, group string, queue int) (int64, error) {
	resp, err := b.w.clients.Call(m, request(codec.RequestQueryConsumerOffset, "consumerGroup", group, "topic", topic, "queueId", strconv.Itoa(queue)))
	if err != nil || resp.Code != int32(protocol.ResponseSuccess) {
		return 0, err
	}
	return strconv.ParseInt(resp.GetString("offset"), 10, 64)
}

// follow consumes as a member of a group does that stays: it goes on from its own offsets, and commits them now and then.
func (b *books) follow(ctx context.Context) {
	next := [queues]int64{}
	var committed time.Time
	reached := time.Now()
	for now := range run.Ticks(ctx, 100*time.Millisecond) {
		leader := b.w.leader()
		if leader == nil && b.w.cutOff == nil {
			reached = now // the time begins with the next leader
		}
		if leader == nil {
			continue
		}
		if now.Sub(reached) > returnTime && !b.restart(leader, &next) {
			continue
		}
		reached = now
		b.note(leader)
		for queue := range queues {
			all, to, err := b.w.clients.Pull(leader, stays, topic, queue, next[queue])
			if err != nil {
				continue
			}
			if len(all) == 0 && to != next[queue] {
				b.w.log.note("%s moves the consumer that stays in queue %d from %d to %d", leader.ID, queue, next[queue], to)
			}
			next[queue] = to
			for _, r := range all {
				b.finish(stays, string(r.Body))
			}
		}
		if now.Sub(committed) < 5*time.Second {
			continue
		}
		committed = now
		for queue := range queues {
			_, _ = b.w.clients.Call(leader, request(codec.RequestUpdateConsumerOffset, "consumerGroup", stays, "topic", topic, // it comes again
				"queueId", strconv.Itoa(queue), "commitOffset", strconv.FormatInt(next[queue], 10)))
		}
	}
}

// settle brings every node back, and waits until they are well and everything delayed has come.
func (w *world) settle() error {
	w.load.stop()
	if err := w.checkProgress(); err != nil {
		return err
	}
	w.bucket.away.Store(false)
	w.heal()
	if err := w.startWitness(); err != nil {
		return broken("no start", "%v", err)
	}
	for len(w.ended) > 0 {
		if err := w.nextToStart().start(); err != nil {
			return broken("no start", "%v", err)
		}
	}
	if err := w.awaitWell(); err != nil {
		return err
	}
	if left := time.Until(w.books.waits); left > 0 {
		time.Sleep(left)
	}
	time.Sleep(15 * time.Second)
	if err := w.awaitWell(); err != nil {
		return err
	}
	time.Sleep(time.Second) // until the queues have the last message
	w.books.meet()
	w.stays.stop()
	if _, err := w.books.consume(w.leader()); err != nil {
		return broken("unreadable", "the group at %s: %v", w.leader().ID, err)
	}
	if err := w.pops.settle(); err != nil {
		return err
	}
	return cmp.Or(w.books.audit(), w.auditBucket())
}

// awaitWell waits until the nodes serve as their mode wants.
func (w *world) awaitWell() error {
	const patience = 3 * time.Minute
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		why := w.ill()
		if why == "" {
			return nil
		}
		if time.Now().After(end) {
			return broken("not back", "after %v %s", patience, why)
		}
	}
}

// ill says why the nodes do not serve as their mode wants, or "".
func (w *world) ill() string {
	leader := w.leader()
	if leader == nil {
		why := "nobody leads"
		for _, m := range w.nodes {
			why += fmt.Sprintf("; %s: %s", m.ID, m.Status().Why)
		}
		return why
	}
	end := leader.Status().Written
	for _, m := range w.nodes {
		if st := m.Status(); m != leader && (st.Role != replication.Follower || st.Written < end) {
			return fmt.Sprintf("%s is %v with %d of %d bytes: %s", m.ID, st.Role, st.Written, end, st.Why)
		}
	}
	if e := w.send("probe", 0, 0, nil); e.told != stored {
		return fmt.Sprintf("%s does not store as its mode says", leader.ID)
	}
	return ""
}

package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/auth"
	"rmq/engine"
	"rmq/engine/mappedfile"
	"rmq/filter"
	"rmq/message"
	"rmq/remoting"
	"rmq/remoting/protocol"
)

// forbidden is the reason in the answer to a pull that is refused with NO_PERMISSION (ForbiddenType).
type forbidden int32

const (
	forbidNothing forbidden = iota
	forbidBroker
	forbidGroup
	forbidTopic
	forbidBroadcast
	forbidSubscription
)

// pullParams are the parameters of a pull, valid until its end.
type pullParams struct {
	cs     *connState
	opaque int32
	ser    protocol.Serialize
	lite   bool // the request is LITE_PULL_MESSAGE

	topic    *protocol.TopicConfig
	group    *protocol.SubscriptionGroupConfig
	queueID  int32
	offset   int64
	count    int32                      // limit of records
	bytes    int32                      // limit of their bytes; 0: only the broker's limit
	codes    []int32                    // hashes of the wanted tags; nil: all
	selector *filter.Selector           // of a subscription by SQL92
	sub      *protocol.SubscriptionData // the group's subscription when the pull came; nil if it had none
	began    time.Time
	rules    *auth.Rules // the rules of access control that admitted the pull
	beyond   bool        // the offset is outside this node's copy: the pull waits for a leader, not for records
	led      bool        // this node led when the pull came
}

// wants reports whether a record with this hash in its queue entry may match the tags of the pull.
func (p *pullParams) wants(tagsHash int64) bool {
	if p.codes == nil {
		return true
	}
	code := int32(tagsHash)
	return int64(code) == tagsHash && slices.Contains(p.codes, code)
}

// outdated reports whether a heartbeat has replaced the subscription of the group since the pull came. Such a pull must
// not move the group's offset, because it skips messages that match the new subscription.
func (p *pullParams) outdated() bool {
	now := p.cs.b.Consumers.Subscription(p.group.GroupName, p.topic.TopicName)
	return now != nil && now != p.sub
}

// pullOp is a pull that is being answered. It comes from a pool, and is the [remoting.Payload] for the records that it
// has found. It implements [job].
type pullOp struct {
	pullParams
	owner   *Broker
	suspend time.Duration // how long it may be held; 0: not at all

	match    func(tagsHash int64) bool // the methods wants, accepts and lookup, bound once
	accept   func(rec []byte) bool
	property filter.Lookup
	rec      message.Record // scratch of accepts
	props    message.Properties
	query    engine.ReadQuery
	result   engine.ReadResult
	later    bool  // the client reads too slowly, and must repeat the pull
	err      error // of the read; records before it are still in result
	resp     protocol.PullResponse
	ranges   []remoting.Range // the body of the answer, see gather
	file     segmentFile      // the file of a range that is sent with sendfile
	names    []byte           // scratch of note
}

// newPullPool returns a pool of pullOps. Their method values are bound here, because binding one allocates.
func (b *Broker) newPullPool() sync.Pool {
	newOp := func() any {
		op := &pullOp{owner: b}
		op.match = op.wants
		op.accept = op.accepts
		op.property = op.lookup
		return op
	}
	return sync.Pool{New: newOp}
}

// segmentFile adapts a segment of the log to [remoting.File].
type segmentFile struct {
	*mappedfile.MappedFile
}

// Fd implements remoting.File.
func (f *segmentFile) Fd() (uintptr, bool) {
	return f.File().Fd()
}

// ReadAt implements remoting.File; off is a position in the file.
func (f *segmentFile) ReadAt(p []byte, off int64) (int, error) {
	return f.MappedFile.ReadAt(p, f.Start()+off)
}

// servePull answers a pull (11, 361) on the reader of its connection when the records are in memory,
// hands it to the pull executor when they are not, and holds it when there are none yet.
func (b *Broker) servePull(cs *connState, req *protocol.Command) {
	h := &cs.pull
	if err := protocol.ParsePullHeader(req, h); err != nil {
		no := refuse(protocol.ResponseSystemError, err.Error())
		b.refusePull(cs, req, no, forbidNothing)
		return
	}
	if req.IsOneway() {
		return // there is no answer to carry the records
	}

	op := b.pullPool.Get().(*pullOp)
	op.pullParams = pullParams{
		cs:      cs,
		opaque:  req.Opaque,
		ser:     req.Serialize,
		lite:    req.Code == int32(protocol.RequestLitePullMessage),
		queueID: h.QueueID,
		offset:  h.QueueOffset,
		count:   h.MaxMsgNums,
		bytes:   h.MaxMsgBytes,
		began:   time.Now(),
		rules:   cs.user.Rules(),
	}
	if no, why := b.checkPull(&op.pullParams, h); no != nil {
		op.Release()
		b.refusePull(cs, req, no, why)
		return
	}

	b.Locks.used(op.group.GroupName, op.topic.TopicName, op.queueID)
	if h.SysFlag&protocol.PullCommitOffset != 0 {
		b.Offsets.Commit(h.ConsumerGroup, h.Topic, h.QueueID, h.CommitOffset)
	}
	// Only the leader hands out resets. One that a follower handed out would stay pending at the leader.
	op.led = b.leads.Load()
	if op.led && op.moved(h.ConsumerGroup, h.Topic) {
		return
	}

	op.suspend = 0
	c := b.conf()
	mayHold := h.SysFlag&protocol.PullSuspend != 0
	if mayHold && h.SuspendMillis > 0 {
		millis := min(h.SuspendMillis, maxSuspendMillis)
		op.suspend = time.Duration(millis) * time.Millisecond
		if !c.LongPolling {
			op.suspend = c.ShortPolling
		}
	}

	// The reader of the connection must not wait for a disk, so it reads from memory only.
	if op.read(true) {
		op.finish()
		return
	}
	f := familyPull
	if op.lite {
		f = familyLitePull
	}
	e := b.executors[f]
	if !e.submit(op) {
		op.refuse(e.full())
	}
}

// maxSuspendMillis bounds a hold, whatever time the client requests.
const maxSuspendMillis = 10 * 60 * 1000

// checkPull validates a pull, in the same order as Apache, and fills in its group, topic and filter.
func (b *Broker) checkPull(p *pullParams, h *protocol.PullHeader) (*refusal, forbidden) {
	c := b.conf()
	if !c.SlaveRead && !b.leads.Load() {
		const remark = "[REJECTREQUEST]system busy, start flow control for a while: " +
			"this broker does not lead, and slaveReadEnable is false"
		return refuse(protocol.ResponseSystemBusy, remark), forbidNothing
	}
	if c.BrokerPermission&protocol.PermRead == 0 {
		remark := fmt.Sprintf("the broker[%s] pulling message is forbidden", c.BrokerIP1)
		return refuse(protocol.ResponseNoPermission, remark), forbidBroker
	}
	if p.lite && !c.LitePull {
		remark := fmt.Sprintf("the broker[%s] for lite pull consumer is forbidden: litePullMessageEnable is false",
			c.BrokerIP1)
		return refuse(protocol.ResponseNoPermission, remark), forbidBroker
	}
	if no, why := b.checkConsumer(p, h.ConsumerGroup, h.Topic); no != nil {
		return no, why
	}
	if p.queueID < 0 || p.queueID >= p.topic.ReadQueueNums {
		remark := fmt.Sprintf("queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d] consumer:[%s]",
			p.queueID, h.Topic, p.topic.ReadQueueNums, p.cs.peer)
		return refuse(protocol.ResponseInvalidParameter, remark), forbidNothing
	}

	// outdated needs the group's subscription even if the pull carries its own.
	g := b.Consumers.FindBytes(h.ConsumerGroup)
	if g != nil {
		p.sub = g.SubscriptionBytes(h.Topic)
	}
	if h.SysFlag&protocol.PullSubscription != 0 {
		return b.filterOfRequest(p, h), forbidNothing
	}
	return b.filterOfGroup(p, h, g)
}

// checkConsumer refuses a group that may not read a topic, and fills in both.
func (b *Broker) checkConsumer(p *pullParams, group, topic []byte) (*refusal, forbidden) {
	p.group = b.Groups.FindBytes(group)
	if p.group == nil {
		if err := validateGroup(string(group)); err != nil {
			return refuse(protocol.ResponseSubscriptionGroupNotExist, err.Error()), forbidNothing
		}
		remark := fmt.Sprintf("subscription group [%s] does not exist, see autoCreateSubscriptionGroup", group)
		return refuse(protocol.ResponseSubscriptionGroupNotExist, remark), forbidNothing
	}
	if !p.group.ConsumeEnable {
		remark := fmt.Sprintf("subscription group no permission, %s", group)
		return refuse(protocol.ResponseNoPermission, remark), forbidGroup
	}

	p.topic = b.Topics.GetBytes(topic)
	if p.topic == nil {
		remark := fmt.Sprintf("topic[%s] not exist, apply first please!", topic)
		return refuse(protocol.ResponseTopicNotExist, remark), forbidNothing
	}
	if p.topic.Perm&protocol.PermRead == 0 {
		remark := fmt.Sprintf("the topic[%s] pulling message is forbidden", topic)
		return refuse(protocol.ResponseNoPermission, remark), forbidTopic
	}
	if b.Groups.ForbiddenBytes(group, topic) {
		remark := fmt.Sprintf("the consumer group[%s] is forbidden for topic[%s]", group, topic)
		return refuse(protocol.ResponseNoPermission, remark), forbidSubscription
	}
	return nil, forbidNothing
}

// isTag reports whether a subscription with this type of expression selects by tags, which is the default.
func isTag(expressionType string) bool {
	return expressionType == "" || expressionType == protocol.ExpressionTag
}

// selector compiles an expression of a type other than TAG.
func (b *Broker) selector(expressionType string, text []byte) (*filter.Selector, *refusal) {
	if expressionType != protocol.ExpressionSQL92 || !b.conf().PropertyFilter {
		return nil, refuse(protocol.ResponseSystemError,
			"The broker does not support consumer to filter message by "+expressionType)
	}
	s, err := b.selectors.get(text)
	if err != nil {
		return nil, refuse(protocol.ResponseSubscriptionParseFailed,
			"parse the consumer's subscription failed: "+err.Error())
	}
	return s, nil
}

// filterOfRequest sets the filter of p from the expression that the pull carries.
func (b *Broker) filterOfRequest(p *pullParams, h *protocol.PullHeader) *refusal {
	if !isTag(string(h.ExpressionType)) {
		var no *refusal
		p.selector, no = b.selector(string(h.ExpressionType), h.Subscription)
		return no
	}
	if len(h.Subscription) == 0 || string(h.Subscription) == "*" {
		return nil
	}

	p.codes = []int32{}
	for tag := range strings.SplitSeq(string(h.Subscription), "||") {
		tag = strings.TrimSpace(tag)
		if tag == "" {
			continue
		}
		hash := message.TagHash([]byte(tag))
		p.codes = append(p.codes, int32(hash))
	}
	if len(p.codes) == 0 {
		remark := fmt.Sprintf("parse the consumer's subscription failed: %q names no tag", h.Subscription)
		return refuse(protocol.ResponseSubscriptionParseFailed, remark)
	}
	return nil
}

// filterOfGroup sets the filter of p from the subscription in the heartbeats of the group's members.
func (b *Broker) filterOfGroup(p *pullParams, h *protocol.PullHeader, g *ConsumerGroupInfo) (*refusal, forbidden) {
	if g == nil {
		const remark = "the consumer's group info not exist, the group has sent no heartbeat"
		return refuse(protocol.ResponseSubscriptionNotExist, remark), forbidNothing
	}
	if !p.group.ConsumeBroadcastEnable && g.Broadcast() {
		remark := fmt.Sprintf("the consumer group[%s] can not consume by broadcast way", h.ConsumerGroup)
		return refuse(protocol.ResponseNoPermission, remark), forbidBroadcast
	}

	sub := p.sub
	if sub == nil {
		remark := fmt.Sprintf("the consumer's subscription not exist, %s has not subscribed to %s",
			h.ConsumerGroup, h.Topic)
		return refuse(protocol.ResponseSubscriptionNotExist, remark), forbidNothing
	}
	// The client has a newer subscription than its last heartbeat had. The old filter could skip its messages.
	if sub.SubVersion < h.SubVersion {
		return refuse(protocol.ResponseSubscriptionNotLatest, "the consumer's subscription not latest"), forbidNothing
	}

	if !isTag(sub.ExpressionType) {
		var no *refusal
		p.selector, no = b.selector(sub.ExpressionType, []byte(sub.SubString))
		return no, forbidNothing
	}
	allTags := sub.SubString == "*" || sub.SubString == ""
	if !allTags && len(sub.CodeSet) > 0 {
		p.codes = sub.CodeSet
	}
	return nil, forbidNothing
}

// read looks for records. With inMemory it gives up, and returns false, if it would have to read a file.
func (op *pullOp) read(inMemory bool) bool {
	b := op.cs.b

	// Read nothing while the connection has too many unsent bytes. Requests that were queued before its reader stopped
	// must not add to them without bound.
	op.later = op.cs.conn.Full()
	if op.later {
		return true
	}

	c := b.conf()
	count := c.MaxCountInMemory
	bytes := int(c.MaxBytesInMemory)
	if !inMemory && op.onDisk() {
		count = c.MaxCountOnDisk
		bytes = int(c.MaxBytesOnDisk)
	}
	if op.bytes > 0 {
		bytes = min(bytes, int(op.bytes))
	}
	op.query = engine.ReadQuery{
		Topic:    op.topic.TopicName,
		QueueID:  op.queueID,
		Offset:   op.offset,
		MaxCount: max(min(int(op.count), count), 1),
		MaxBytes: min(bytes, maxPullBytes),
		InMemory: inMemory,
	}
	if op.codes != nil {
		op.query.Match = op.match
	}
	filtered := op.selector != nil || b.deletions.mayCover(op.topic.TopicName)
	if filtered {
		op.query.Accept = op.accept
	}
	// A filter that matches little would make one pull read the whole queue. maxFilterMessageSize counts bytes of queue
	// entries, 20 each, as in Apache.
	if op.codes != nil || filtered {
		configured := int(c.MaxFilterBytes) / 20
		requested := int(min(op.count, 1<<16))
		op.query.MaxScan = max(configured, requested)
	}

	err := b.read(&op.result, &op.query)
	if inMemory && errors.Is(err, engine.ErrCold) {
		op.result.Release()
		return false
	}
	if err != nil {
		b.pullTrouble.log(b.log, "pull",
			"topic", op.query.Topic, "queue", op.queueID, "offset", op.offset, "err", err)
	}
	op.err = err
	return true
}

// maxPullBytes leaves room for a header in the largest frame; records are not that large.
const maxPullBytes = protocol.MaxFrameBytes - 64<<10

// onDisk reports whether the records are so old that they have probably left the page cache.
func (op *pullOp) onDisk() bool {
	b := op.cs.b
	if !b.farBack(b.store.Min()) {
		return false // not even the oldest record is that far back
	}
	entries, err := b.store.Entries(op.topic.TopicName, op.queueID, op.offset, 1)
	if err != nil || len(entries) == 0 {
		return false
	}
	return b.farBack(entries[0].Offset)
}

// farBack reports whether a position is so far from the end of the log that it has probably left the page cache.
func (b *Broker) farBack(pos int64) bool {
	behind := b.store.Max() - pos
	cached := b.hostMemory / 100 * int64(b.conf().InMemoryPercent)
	return behind > cached
}

// run is the part of a pull that may wait for a disk.
func (op *pullOp) run() {
	// Copy what the answer to a panic needs: op may be back in the pool by then.
	cs := op.cs
	opaque := op.opaque
	ser := op.ser
	defer func() {
		if p := recover(); p != nil {
			cs.pullPanicked(opaque, ser, p)
		}
	}()
	op.read(false)
	op.finish()
}

// pullPanicked answers a pull whose goroutine has panicked with p.
func (cs *connState) pullPanicked(opaque int32, ser protocol.Serialize, p any) {
	req := &protocol.Command{Code: int32(protocol.RequestPullMessage), Opaque: opaque, Serialize: ser}
	cs.conn.Panicked(req, p)
}

func (op *pullOp) refuse(cause string) {
	op.resp = protocol.PullResponse{NextBeginOffset: op.offset}
	op.end(protocol.ResponseSystemBusy, cause)
	op.Release()
}

// toLeaderHold is the time for which a node that does not lead holds a pull before it sends the client to the leader.
// After a change of leader a client keeps its old route for a while, and would come back at once.
const toLeaderHold = 500 * time.Millisecond

// finish answers with what read has found, or holds the pull.
func (op *pullOp) finish() {
	b := op.cs.b
	if op.later {
		op.again("answers wait to be read on this connection: ask again")
		return
	}
	if op.outdated() {
		op.again("the subscription of the group has changed: ask again")
		return
	}
	if !op.led && b.leads.Load() {
		// This node has become the leader since the pull came, and the group may be ahead of its log.
		held := &heldPull{pullParams: op.pullParams}
		op.Release()
		held.run()
		return
	}

	r := &op.result
	if op.err != nil && r.Count() == 0 {
		op.resp = protocol.PullResponse{
			NextBeginOffset: op.offset,
			MinOffset:       r.MinOffset,
			MaxOffset:       r.MaxOffset,
		}
		op.end(protocol.ResponseSystemError, "store getMessage failed: "+op.err.Error())
		op.Release()
		return
	}

	code, next := pullCode(r, op.offset)
	suggest := op.suggest()
	beyond := code == protocol.ResponsePullOffsetMoved && !b.leads.Load() && !b.conf().OffsetCheckInSlave
	if beyond {
		// This copy may lack messages that the leader has, so the group keeps its offset and goes to the leader.
		code = protocol.ResponsePullNotFound
		next = op.offset
		suggest = op.group.BrokerID
	}

	notFound := code == protocol.ResponsePullNotFound
	leaderSuggested := beyond || suggest == protocol.MasterID
	toLeader := notFound && leaderSuggested && b.leaderAnswers()
	if notFound && op.suspend > 0 {
		if toLeader {
			op.suspend = min(op.suspend, toLeaderHold)
		}
		// A held pull keeps only its parameters. Copy them before Release clears them.
		params := op.pullParams
		deadline := op.began.Add(op.suspend)
		params.beyond = beyond
		op.Release()
		b.holds.hold(&params, deadline)
		return
	}
	if toLeader {
		code = protocol.ResponsePullRetryImmediately
	}

	op.resp = protocol.PullResponse{
		NextBeginOffset: next,
		MinOffset:       r.MinOffset,
		MaxOffset:       r.MaxOffset,
	}
	c := b.conf()
	if c.DisableSlowConsumers && r.LastPos >= 0 {
		tooSlow := b.store.Max()-r.LastPos > int64(c.SlowConsumerBytes)
		if tooSlow {
			b.executors[familyAdmin].submit(&slowConsumer{
				b:      b,
				group:  op.group.GroupName,
				behind: b.store.Max() - r.LastPos,
			})
		}
	}

	op.resp.SuggestBrokerID = suggest
	op.note(code, next)
	if code == protocol.ResponseSuccess {
		op.send(r)
		return
	}
	op.end(code, r.Status.String())
	op.Release()
}

// again makes the client repeat the pull at the same offset.
func (op *pullOp) again(remark string) {
	low, high, _ := op.cs.b.store.QueueRange(op.topic.TopicName, op.queueID)
	op.resp = protocol.PullResponse{
		NextBeginOffset: op.offset,
		MinOffset:       low,
		MaxOffset:       high,
	}
	op.end(protocol.ResponsePullRetryImmediately, remark)
	op.Release()
}

// suggest returns the id of the broker that the client should pull from next: a follower, if the records have left the
// page cache (PullMessageProcessor.composeResponseHeader).
func (op *pullOp) suggest() int64 {
	b := op.cs.b
	switch {
	case !b.conf().SlaveRead:
		return protocol.MasterID
	case op.result.LastPos >= 0 && b.farBack(op.result.LastPos):
		return op.group.WhichBrokerWhenConsumeSlowly
	}
	return op.group.BrokerID
}

// slowConsumer is a group that has fallen so far behind that its reads would slow all others down: it may
// not consume any more (disableConsumeIfConsumerReadSlowly). It is a job of the admin executor.
type slowConsumer struct {
	b      *Broker
	group  string
	behind int64 // bytes of log
}

// run implements job: it disables the group, unless that has already happened.
func (j *slowConsumer) run() {
	group := j.b.Groups.Get(j.group)
	if group == nil || !group.ConsumeEnable {
		return
	}

	off := *group
	off.ConsumeEnable = false
	err := j.b.Groups.Put(&off)
	j.b.log.Warn("a group has fallen too far behind and may not consume any more: enable it with updateSubGroup",
		"group", j.group, "behindBytes", j.behind,
		"limit", int64(j.b.conf().SlowConsumerBytes), "err", err)
}

// refuse implements job: the next pull tries again.
func (j *slowConsumer) refuse(string) {}

// pullCode returns the response code for the status of a read, and the next offset.
func pullCode(r *engine.ReadResult, offset int64) (protocol.ResponseCode, int64) {
	switch r.Status {
	case engine.ReadFound:
		if r.Count() == 0 { // all that was there has just been removed
			return protocol.ResponsePullRetryImmediately, r.NextOffset
		}
		return protocol.ResponseSuccess, r.NextOffset
	case engine.ReadNoMatch, engine.ReadRemoving:
		return protocol.ResponsePullRetryImmediately, r.NextOffset
	case engine.ReadNoQueue, engine.ReadNoMessage:
		if offset == 0 {
			return protocol.ResponsePullNotFound, 0
		}
		return protocol.ResponsePullOffsetMoved, 0
	case engine.ReadOffsetTooSmall, engine.ReadOffsetOverflow:
		return protocol.ResponsePullOffsetMoved, r.NextOffset
	}
	return protocol.ResponsePullNotFound, r.NextOffset
}

// note adds the pull to the statistics and to the group's progress.
func (op *pullOp) note(code protocol.ResponseCode, next int64) {
	b := op.cs.b
	// The tables take names as bytes. The scratch buffer avoids two allocations.
	op.names = append(op.names[:0], op.group.GroupName...)
	op.names = append(op.names, op.topic.TopicName...)
	group := op.names[:len(op.group.GroupName)]
	topic := op.names[len(op.group.GroupName):]

	if !b.Offsets.pulled(group, topic, op.queueID, next) {
		b.noteBegin(group, topic, op.queueID, op.offset)
	}
	if code == protocol.ResponseSuccess {
		stats := b.Stats.Group(group, topic)
		count := int64(op.result.Count())
		bytes := int64(op.result.Bytes)
		b.Stats.Pulled(stats, op.queueID, count, bytes, time.Since(op.began))
		return
	}
	b.Stats.PullMissed(time.Since(op.began))
}

// moved sends the client to another offset, if a tool has reset its group or the log has lost messages that the group
// had consumed. It reports whether it has answered.
func (op *pullOp) moved(group, topic []byte) bool {
	offsets := op.cs.b.Offsets
	to, ok := offsets.TakeReset(group, topic, op.queueID)
	if !ok {
		to, ok = offsets.takeBound(group, topic, op.queueID, op.offset)
	}
	if ok {
		op.answerReset(to)
	}
	return ok
}

// answerReset sends the client to the offset that a tool has set for its group.
func (op *pullOp) answerReset(to int64) {
	low, high, _ := op.cs.b.store.QueueRange(op.topic.TopicName, op.queueID)
	op.resp = protocol.PullResponse{
		NextBeginOffset: to,
		MinOffset:       low,
		MaxOffset:       high,
	}
	op.end(protocol.ResponsePullOffsetMoved, "OFFSET_RESET")
	op.Release()
}

// end answers without records.
func (op *pullOp) end(code protocol.ResponseCode, remark string) {
	c := op.cs.conn
	answer := protocol.AppendPullResponse(c.Begin(), op.opaque, op.ser, code, remark, &op.resp, 0)
	c.End(answer)
}

// send answers with the records. The connection releases op when they have been written.
func (op *pullOp) send(r *engine.ReadResult) {
	size := op.gather(r)
	c := op.cs.conn
	status := r.Status.String()
	head := protocol.AppendPullResponse(c.Begin(), op.opaque, op.ser, protocol.ResponseSuccess, status, &op.resp, size)
	c.EndPayload(head, op)
}

// sendfileBytes is the length from which a run of records is sent straight from its file, with sendfile.
const sendfileBytes = 64 << 10

// gather fills op.ranges with the records and returns their size in bytes. Records that form one long run in a file
// become one range of that file. Others become as few ranges of memory as possible.
func (op *pullOp) gather(r *engine.ReadResult) (size int) {
	op.ranges = op.ranges[:0]
	size = r.Bytes
	var first, last engine.Range
	one := true // the records so far form one run in one file
	r.EachRange(func(rec []byte, at engine.Range) {
		switch {
		case first.File == nil:
			first = at
		case at.File != first.File || at.Pos != last.Pos+int64(last.Len):
			one = false
		}
		last = at

		// A record without a body was stored when such messages were still accepted, or by another broker.
		if !message.HasBody(rec) {
			one = false
			with := message.AppendEmptyBody(nil, rec)
			size += len(with) - len(rec)
			op.ranges = append(op.ranges, remoting.Range{Bytes: slices.Clip(with)})
			return
		}

		if n := len(op.ranges); n > 0 {
			// Records that are adjacent in memory become one range. In the newest part of the log most are.
			prev := op.ranges[n-1].Bytes
			end := len(prev)
			adjacent := cap(prev) > end && &prev[:end+1][end] == &rec[0]
			if adjacent {
				op.ranges[n-1].Bytes = prev[:end+len(rec)]
				return
			}
		}
		op.ranges = append(op.ranges, remoting.Range{Bytes: rec})
	})

	if !one || r.Bytes < sendfileBytes {
		return size
	}
	if _, ok := first.File.File().Fd(); ok {
		op.file = segmentFile{first.File}
		op.ranges = append(op.ranges[:0], remoting.Range{
			File:   &op.file,
			Offset: first.Pos - first.File.Start(),
			Len:    r.Bytes,
		})
	}
	return size
}

// Ranges implements remoting.Payload.
func (op *pullOp) Ranges() []remoting.Range { return op.ranges }

// Release implements remoting.Payload: it releases the records and returns op to the pool.
func (op *pullOp) Release() {
	op.result.Release()
	clear(op.ranges)
	op.ranges = op.ranges[:0]
	op.pullParams = pullParams{}
	op.file = segmentFile{}
	op.suspend = 0
	op.query = engine.ReadQuery{}
	op.resp = protocol.PullResponse{}
	op.err = nil
	op.rec = message.Record{}
	op.props = nil
	op.owner.pullPool.Put(op)
}

// refusePull answers a pull that does not get as far as the store.
func (b *Broker) refusePull(cs *connState, req *protocol.Command, no *refusal, why forbidden) {
	if req.IsOneway() {
		return
	}
	resp := protocol.PullResponse{
		NextBeginOffset: cs.pull.QueueOffset,
		ForbiddenType:   int32(why),
	}
	c := cs.conn
	answer := protocol.AppendPullResponse(c.Begin(), req.Opaque, req.Serialize, no.code, no.remark, &resp, 0)
	c.End(answer)
}

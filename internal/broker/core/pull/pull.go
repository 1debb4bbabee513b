package pull

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/memory"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/longpoll"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/evidence"
	"rmq/internal/server/quota"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/filter"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Forbidden is the reason in the answer to a pull that is refused with NO_PERMISSION (ForbiddenType).
type Forbidden int32

// The reasons.
const (
	forbidNothing Forbidden = iota
	ForbidBroker
	ForbidGroup
	ForbidTopic
	ForbidBroadcast
	ForbidSubscription
)

// PullParams are the parameters of a pull, valid until its end.
type PullParams struct {
	cs     *pullConn
	opaque int32
	ser    protocol.Serialize
	lite   bool // the request is LITE_PULL_MESSAGE
	whole  bool // the client splits inner batches itself

	Topic    *protocol.TopicConfig
	Group    *protocol.SubscriptionGroupConfig
	queueID  int32
	offset   int64
	count    int32                      // limit of records
	bytes    int32                      // limit of their bytes; 0: only the broker's limit
	Codes    []int32                    // hashes of the wanted tags; nil: all
	Selector *filter.Selector           // of a subscription by SQL92
	sub      *protocol.SubscriptionData // the group's subscription when the pull came; nil if it had none
	began    time.Time
	rules    *acl.Rules // the rules of access control that admitted the pull
	Caller   acl.Caller
	user     string // whose quota applies
	beyond   bool   // the offset is outside this node's copy: the pull waits for a leader, not for records
	led      bool   // this node led when the pull came
}

// Wants reports whether a record with this hash in its queue entry may match the tags of the pull.
func (p *PullParams) Wants(tagsHash int64) bool {
	if p.Codes == nil {
		return true
	}
	code := int32(tagsHash)
	return int64(code) == tagsHash && slices.Contains(p.Codes, code)
}

// outdated reports whether a heartbeat has replaced the subscription of the group since the pull came. Such a pull must
// not move the group's offset, because it skips messages that match the new subscription.
func (p *PullParams) outdated() bool {
	now := p.cs.svc.clients.Consumers.Subscription(p.Group.GroupName, p.Topic.TopicName)
	return now != nil && now != p.sub
}

// PullOp is a pull that is being answered. It comes from a pool, and is the remoting.Payload for the records that it
// has found. It implements [job].
type PullOp struct {
	PullParams
	owner   *Service
	suspend time.Duration // how long it may be held; 0: not at all
	grant   quota.Grant
	early   bool // its queue may still lack messages that were acknowledged before it came

	match    func(tagsHash int64) bool // the methods wants, accepts and lookup, bound once
	accept   func(rec []byte) bool
	property filter.Lookup
	rec      message.Record // scratch of accepts
	props    message.Properties
	screen   Screen
	query    engine.ReadQuery
	Result   engine.ReadResult
	reading  memory.Reading // of a read from the disk, until the response is queued
	starved  bool           // it runs where it may wait for that
	queued   bool           // it counts among the waiting requests of its connection
	later    bool           // the client reads too slowly, and must repeat the pull
	err      error          // of the read; records before it are still in result
	resp     codec.PullResponse
	ranges   [][]byte // the body of the answer, see gather
	names    []byte   // scratch of note
}

// newPullPool returns a pool of pullOps. Their method values are bound here, because binding one allocates.
func (svc *Service) newPullPool() sync.Pool {
	newOp := func() any {
		op := &PullOp{owner: svc}
		op.match = op.Wants
		op.accept = op.accepts
		op.property = op.lookup
		return op
	}
	return sync.Pool{New: newOp}
}

// ServePull answers a pull (11, 361) on the reader of its connection when the records are in memory,
// hands it to the pull executor when they are not, and holds it when there are none yet.
func (svc *Service) ServePull(cs *pullConn, req *codec.Command) {
	h := &cs.pull
	defer func() { *h = codec.PullHeader{} }() // it would keep the buffer of the request alive
	if err := codec.ParsePullHeader(req, h); err != nil {
		no := reject.New(protocol.ResponseSystemError, err.Error())
		svc.refusePull(cs, req, no, forbidNothing)
		return
	}
	if req.IsOneway() {
		return // there is no answer to carry the records
	}

	op := svc.PullPool.Get().(*PullOp)
	op.PullParams = PullParams{
		cs:      cs,
		opaque:  req.Opaque,
		ser:     req.Serialize,
		lite:    req.Code == int32(codec.RequestLitePullMessage),
		whole:   h.SysFlag&codec.PullWholeBatches != 0,
		queueID: h.QueueID,
		offset:  h.QueueOffset,
		count:   h.MaxMsgNums,
		bytes:   h.MaxMsgBytes,
		began:   time.Now(),
		rules:   cs.User.Rules(),
		Caller:  cs.User.Caller(),
		user:    cs.Sender().User,
	}
	if no, why := svc.checkPull(&op.PullParams, h); no != nil {
		op.Release()
		svc.refusePull(cs, req, no, why)
		return
	}

	svc.clients.Locks.Used(op.Group.GroupName, op.Topic.TopicName, op.queueID)
	if h.SysFlag&codec.PullCommitOffset != 0 {
		svc.clients.Begin(op.Group.GroupName, op.Topic.TopicName)
		svc.clients.Offsets.Commit(h.ConsumerGroup, h.Topic, h.QueueID, h.CommitOffset)
	}
	// Only the leader hands out resets. One that a follower handed out would stay pending at the leader.
	op.led = svc.lead.Leads()
	if op.led && op.moved(h.ConsumerGroup, h.Topic) {
		return
	}

	op.suspend = 0
	c := svc.Conf()
	mayHold := h.SysFlag&codec.PullSuspend != 0
	if mayHold && h.SuspendMillis > 0 {
		op.suspend = longpoll.Time(h.SuspendMillis)
		if !c.LongPolling {
			op.suspend = c.ShortPolling
		}
	}

	var deadline time.Time
	if op.suspend > 0 {
		deadline = op.began.Add(op.suspend)
	}
	if !op.reserve(deadline) {
		return
	}

	// The reader of the connection must not wait for a disk, so it reads from memory only.
	behind := svc.store.Dispatched() < svc.store.Max()
	done := op.read(true)
	op.early = done && behind && op.endsAtQueueEnd()
	if op.early {
		op.Result.Release()
	} else if done {
		op.finish()
		return
	}
	if no := cs.Enqueue(opBytes); no != nil {
		op.Refuse(no.Remark)
		return
	}
	op.queued = true
	svc.mux.Executors[op.family()].Offer(op)
}

// opBytes is the memory of a [PullOp].
const opBytes = 1280

// family returns the executor for a read that may wait.
func (p *PullParams) family() rpc.Family {
	switch {
	case p.cs.svc.store.Cold(p.Topic.TopicName, p.queueID, p.offset):
		return rpc.FamilyCold
	case p.lite:
		return rpc.FamilyLitePull
	}
	return rpc.FamilyPull
}

// endsAtQueueEnd reports whether the response would say that the queue has nothing at the offset, or would move the offset
// back. A pull that is held needs no such care: the dispatcher wakes it.
func (op *PullOp) endsAtQueueEnd() bool {
	end := op.Result.MaxOffset
	return !op.later && op.err == nil && (op.offset > end || op.offset == end && op.suspend == 0)
}

// checkPull validates a pull, in the same order as Apache, and fills in its group, topic and filter.
func (svc *Service) checkPull(p *PullParams, h *codec.PullHeader) (*reject.Error, Forbidden) {
	c := svc.Conf()
	if !c.SlaveRead && !svc.lead.Leads() && !svc.lead.InOldRoutes() {
		const remark = "[REJECTREQUEST]system busy, start flow control for a while: " +
			"this broker does not lead, and slaveReadEnable is false"
		return reject.New(protocol.ResponseSystemBusy, remark), forbidNothing
	}
	if c.BrokerPermission&protocol.PermRead == 0 {
		remark := fmt.Sprintf("the broker[%s] pulling message is forbidden", c.BrokerIP1)
		return reject.New(protocol.ResponseNoPermission, remark), ForbidBroker
	}
	if p.lite && !c.LitePull {
		remark := fmt.Sprintf("the broker[%s] for lite pull consumer is forbidden: litePullMessageEnable is false",
			c.BrokerIP1)
		return reject.New(protocol.ResponseNoPermission, remark), ForbidBroker
	}
	if no, why := svc.CheckConsumer(p, h.ConsumerGroup, h.Topic); no != nil {
		if no.Code == protocol.ResponseTopicNotExist && svc.lead.Leads() {
			svc.lost.note(h.ConsumerGroup, h.Topic, h.QueueID, h.QueueOffset)
		}
		return no, why
	}
	if p.queueID < 0 || p.queueID >= p.Topic.ReadQueueNums {
		remark := fmt.Sprintf("queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d] consumer:[%s]",
			p.queueID, h.Topic, p.Topic.ReadQueueNums, p.cs.Peer)
		return reject.New(protocol.ResponseInvalidParameter, remark), forbidNothing
	}

	if err := svc.clients.Admit(p.Group.GroupName, p.Topic, false); err != nil {
		return reject.Of(err), forbidNothing
	}

	// outdated needs the group's subscription even if the pull carries its own.
	g := svc.clients.Consumers.FindBytes(h.ConsumerGroup)
	if g != nil {
		p.sub = g.SubscriptionBytes(h.Topic)
	}
	if h.SysFlag&codec.PullSubscription != 0 {
		return svc.FilterOfRequest(p, h), forbidNothing
	}
	return svc.filterOfGroup(p, h, g)
}

// CheckConsumer refuses a group that may not read a topic, and fills in both.
func (svc *Service) CheckConsumer(p *PullParams, group, topic []byte) (*reject.Error, Forbidden) {
	p.Group = svc.meta.Groups.FindBytes(group)
	if p.Group == nil {
		if err := names.ValidateGroup(string(group)); err != nil {
			return reject.New(protocol.ResponseSubscriptionGroupNotExist, err.Error()), forbidNothing
		}
		if err := svc.Memory.Lacks(memory.Topic, "the new consumer group "+string(group)); err != nil && svc.Conf().AutoCreateGroup {
			return reject.Of(err), forbidNothing
		}
		remark := fmt.Sprintf("subscription group [%s] does not exist, see autoCreateSubscriptionGroup", group)
		return reject.New(protocol.ResponseSubscriptionGroupNotExist, remark), forbidNothing
	}
	if !p.Group.ConsumeEnable {
		remark := fmt.Sprintf("subscription group no permission, %s", group)
		return reject.New(protocol.ResponseNoPermission, remark), ForbidGroup
	}

	p.Topic = svc.meta.Topics.GetBytes(topic)
	if p.Topic == nil {
		remark := fmt.Sprintf("topic[%s] not exist, apply first please!", topic)
		return reject.New(protocol.ResponseTopicNotExist, remark), forbidNothing
	}
	if p.Topic.Perm&protocol.PermRead == 0 {
		remark := fmt.Sprintf("the topic[%s] pulling message is forbidden", topic)
		return reject.New(protocol.ResponseNoPermission, remark), ForbidTopic
	}
	if svc.meta.Groups.ForbiddenBytes(group, topic) {
		remark := fmt.Sprintf("the consumer group[%s] is forbidden for topic[%s]", group, topic)
		return reject.New(protocol.ResponseNoPermission, remark), ForbidSubscription
	}
	return nil, forbidNothing
}

// IsTag reports whether a subscription with this type of expression selects by tags, which is the default.
func IsTag(expressionType string) bool {
	return expressionType == "" || expressionType == protocol.ExpressionTag
}

// selector compiles an expression of a type other than TAG.
func (svc *Service) selector(expressionType string, text []byte) (*filter.Selector, *reject.Error) {
	if expressionType != protocol.ExpressionSQL92 || !svc.Conf().PropertyFilter {
		return nil, reject.New(protocol.ResponseSystemError,
			"The broker does not support consumer to filter message by "+expressionType)
	}
	s, err := svc.selectors.get(text)
	if err != nil {
		return nil, reject.New(protocol.ResponseSubscriptionParseFailed,
			"parse the consumer's subscription failed: "+err.Error())
	}
	return s, nil
}

// FilterOfRequest sets the filter of p from the expression that the pull carries.
func (svc *Service) FilterOfRequest(p *PullParams, h *codec.PullHeader) *reject.Error {
	if !IsTag(string(h.ExpressionType)) {
		var no *reject.Error
		p.Selector, no = svc.selector(string(h.ExpressionType), h.Subscription)
		return no
	}
	if len(h.Subscription) == 0 || string(h.Subscription) == "*" {
		return nil
	}

	p.Codes = []int32{}
	for tag := range strings.SplitSeq(string(h.Subscription), "||") {
		tag = strings.TrimSpace(tag)
		if tag == "" {
			continue
		}
		hash := message.TagHash([]byte(tag))
		p.Codes = append(p.Codes, int32(hash))
	}
	if len(p.Codes) == 0 {
		remark := fmt.Sprintf("parse the consumer's subscription failed: %q names no tag", h.Subscription)
		return reject.New(protocol.ResponseSubscriptionParseFailed, remark)
	}
	return nil
}

// filterOfGroup sets the filter of p from the subscription in the heartbeats of the group's members.
func (svc *Service) filterOfGroup(p *PullParams, h *codec.PullHeader, g *clients.ConsumerGroupInfo) (*reject.Error, Forbidden) {
	if g == nil {
		const remark = "the consumer's group info not exist, it has sent no heartbeat"
		return reject.New(protocol.ResponseSubscriptionNotExist, remark), forbidNothing
	}
	if !p.Group.ConsumeBroadcastEnable && g.Broadcast() {
		remark := fmt.Sprintf("the consumer group[%s] can not consume by broadcast way", h.ConsumerGroup)
		return reject.New(protocol.ResponseNoPermission, remark), ForbidBroadcast
	}

	sub := p.sub
	if sub == nil {
		remark := fmt.Sprintf("the consumer's subscription not exist, %s has not subscribed to %s",
			h.ConsumerGroup, h.Topic)
		return reject.New(protocol.ResponseSubscriptionNotExist, remark), forbidNothing
	}
	// The old filter could skip messages of a newer subscription. Apache's client skips the heartbeat that carries it if another
	// is under way, and the next comes 30 s later. Clients check tags themselves, so they get everything meanwhile.
	if sub.SubVersion < h.SubVersion {
		if IsTag(sub.ExpressionType) && IsTag(string(h.ExpressionType)) {
			return nil, forbidNothing
		}
		return reject.New(protocol.ResponseSubscriptionNotLatest, "the consumer's subscription not latest"), forbidNothing
	}

	if !IsTag(sub.ExpressionType) {
		var no *reject.Error
		p.Selector, no = svc.selector(sub.ExpressionType, []byte(sub.SubString))
		return no, forbidNothing
	}
	allTags := sub.SubString == "*" || sub.SubString == ""
	if !allTags && len(sub.CodeSet) > 0 {
		p.Codes = sub.CodeSet
	}
	return nil, forbidNothing
}

// read looks for records. With inMemory it gives up, and returns false, if it would have to wait for a file or for memory.
func (op *PullOp) read(inMemory bool) bool {
	svc := op.cs.svc

	// Read nothing while the connection has too many unsent bytes. Requests that were queued before its reader stopped
	// must not add to them without bound.
	if op.later = svc.store.Backlogged(op.cs.Wire); op.later {
		return true
	}
	room := op.reading.Room
	if room == 0 {
		room = svc.Memory.ResponseRoom()
	}
	if inMemory && room == 0 {
		return false
	}

	c := svc.Conf()
	count := c.MaxCountInMemory
	bytes := int(c.MaxBytesInMemory)
	if !inMemory && op.onDisk() {
		count = c.MaxCountOnDisk
		bytes = int(c.MaxBytesOnDisk)
	}
	if op.bytes > 0 {
		bytes = min(bytes, int(op.bytes))
	}
	if op.grant.Valid() {
		count = min(count, int(op.grant.Messages))
		bytes = min(bytes, int(op.grant.Bytes))
	}
	op.query = engine.ReadQuery{
		Topic:    op.Topic.TopicName,
		QueueID:  op.queueID,
		Offset:   op.offset,
		MaxCount: max(min(int(op.count), count), 1),
		MaxBytes: min(bytes, maxPullBytes, max(room, 1)),
		InMemory: inMemory,
		Borrow:   true,
		// A quota counts the same messages and bytes on both kinds of topic.
		WholeBatches: op.whole && !op.grant.Valid(),
	}
	if op.Codes != nil {
		op.query.Match = op.match
	}
	filtered := op.Selector != nil || op.Screened() || svc.meta.Deletions.MayCover(op.Topic.TopicName)
	if filtered {
		op.query.Accept = op.accept
	}
	// A filter that matches little would make one pull read the whole queue. maxFilterMessageSize counts bytes of queue
	// entries, 20 each, as in Apache.
	if op.Codes != nil || filtered {
		configured := int(c.MaxFilterBytes) / 20
		requested := int(min(op.count, 1<<16))
		op.query.MaxScan = max(configured, requested)
	}

	err := op.readScreened()
	blocked := op.screen.HasRetries() && svc.lead.Leads()
	if inMemory && (blocked || errors.Is(err, engine.ErrCold)) {
		op.Result.Release()
		return false
	}
	if blocked && op.screen.GiveUp(&op.PullParams) {
		op.Result.Release()
		err = op.readScreened()
	}
	if err != nil {
		svc.PullTrouble.Log(svc.Log, "pull",
			"topic", op.query.Topic, "queue", op.queueID, "offset", op.offset, "err", err)
	}
	op.err = err
	return true
}

func (op *PullOp) readScreened() error {
	op.screen = Screen{}
	err := op.cs.svc.store.Read(&op.Result, &op.query)
	op.screen.End(&op.Result)
	return err
}

// maxPullBytes leaves room for a header in the largest frame; records are not that large.
const maxPullBytes = codec.MaxFrameBytes - 64<<10

// onDisk reports whether the records are so old that they have probably left the page cache.
func (op *PullOp) onDisk() bool {
	svc := op.cs.svc
	if !svc.store.FarBack(svc.store.Min()) {
		return false // not even the oldest record is that far back
	}
	entries, err := svc.store.Local().Entries(op.Topic.TopicName, op.queueID, op.offset, 1)
	if err != nil || len(entries) == 0 {
		return false
	}
	return svc.store.FarBack(entries[0].Offset)
}

// Run is the part of a pull that may wait for a disk.
func (op *PullOp) Run() {
	// Copy what the answer to a panic needs: op may be back in the pool by then.
	cs := op.cs
	opaque := op.opaque
	ser := op.ser
	defer func() {
		if p := recover(); p != nil {
			cs.pullPanicked(opaque, ser, p)
		}
	}()
	if op.early {
		cs.svc.mux.AwaitDispatch()
	} else {
		background.Yield() // the consumer is behind
	}
	op.readDisk()
}

// readDisk reads and responds, or leaves that to a worker that may wait for memory.
func (op *PullOp) readDisk() {
	svc := op.cs.svc
	switch {
	case svc.store.Backlogged(op.cs.Wire):
		op.again(unread)
		return
	case op.family() == rpc.FamilyCold: // the bucket has buffers of its own, and may take long
	case op.starved:
		op.reading = svc.store.AwaitRead(op.cs.Wire)
	default:
		var ok bool
		if op.reading, ok = svc.store.BeginRead(op.cs.Wire, op.next); !ok {
			op.starved = true
			svc.mux.Executors[rpc.FamilyCold].Offer(op)
			return
		}
	}
	op.read(false)
	op.finish()
}

// next yields the first message that the pull would get.
func (op *PullOp) next(yield func(msgstore.Queued) bool) {
	yield(msgstore.Queued{Topic: op.Topic.TopicName, Queue: op.queueID, Offset: op.offset})
}

const unread = "responses wait to be read on this connection: ask again"

// pullPanicked answers a pull whose goroutine has panicked with p.
func (cs *pullConn) pullPanicked(opaque int32, ser protocol.Serialize, p any) {
	req := &codec.Command{Code: int32(codec.RequestPullMessage), Opaque: opaque, Serialize: ser}
	cs.Wire.Panicked(req, p)
}

// Refuse implements the job of an executor.
func (op *PullOp) Refuse(cause string) {
	op.resp = codec.PullResponse{NextBeginOffset: op.offset}
	op.end(protocol.ResponseSystemBusy, cause)
	op.Release()
}

// ToLeaderHold is the time for which a node that does not lead holds a pull before it sends the client to the leader.
// After a change of leader a client keeps its old route for a while, and would come back at once.
const ToLeaderHold = 500 * time.Millisecond

// finish answers with what read has found, or holds the pull.
func (op *PullOp) finish() {
	svc := op.cs.svc
	if op.later {
		op.again(unread)
		return
	}
	if op.outdated() {
		op.again("the subscription of the consumer group has changed: ask again")
		return
	}
	if !op.led && svc.lead.Leads() {
		// This node has become the leader since the pull came, and the group may be ahead of its log.
		held := op.held(op.began.Add(op.suspend))
		op.Release()
		held.Run()
		return
	}

	r := &op.Result
	if op.err != nil && r.Count() == 0 {
		op.resp = codec.PullResponse{
			NextBeginOffset: op.offset,
			MinOffset:       r.MinOffset,
			MaxOffset:       r.MaxOffset,
		}
		op.end(protocol.ResponseSystemError, "store getMessage failed: "+op.err.Error())
		op.Release()
		return
	}

	stuck := op.screen.Refusal != nil && r.Count() == 0 && r.NextOffset <= op.offset
	needsLeader := stuck && op.screen.HasRetries() && svc.lead.Follows()
	if no := op.screen.Refusal; stuck && !needsLeader {
		op.resp = codec.PullResponse{NextBeginOffset: op.offset}
		op.end(no.Code, no.Remark)
		op.Release()
		return
	}

	code, next := pullCode(r, op.offset)
	suggest := op.suggest()
	beyond := code == protocol.ResponsePullOffsetMoved && !svc.lead.Leads() && !svc.Conf().OffsetCheckInSlave
	if beyond = beyond || needsLeader; beyond {
		// This copy may lack messages that the leader has, and stores no dead letter. So the group keeps its offset and goes
		// to the leader.
		code = protocol.ResponsePullNotFound
		next = op.offset
		suggest = op.Group.BrokerID
	}

	notFound := code == protocol.ResponsePullNotFound
	leaderSuggested := beyond || suggest == protocol.MasterID
	toLeader := notFound && leaderSuggested && svc.lead.Follows()
	if notFound && op.suspend > 0 {
		if err := svc.Holds.admit(op.cs); err != nil {
			op.Refuse(err.Error())
			return
		}
		if toLeader {
			op.suspend = min(op.suspend, ToLeaderHold)
		}
		// A held pull keeps only its parameters. Copy them before Release clears them.
		params := op.PullParams
		deadline := op.began.Add(op.suspend)
		params.beyond = beyond
		op.Release()
		svc.Holds.Hold(&params, deadline)
		return
	}
	if toLeader {
		code = protocol.ResponsePullRetryImmediately
	}

	op.resp = codec.PullResponse{
		NextBeginOffset: next,
		MinOffset:       r.MinOffset,
		MaxOffset:       r.MaxOffset,
	}
	c := svc.Conf()
	if c.DisableSlowConsumers && r.LastPos >= 0 {
		tooSlow := svc.store.Max()-r.LastPos > int64(c.SlowConsumerBytes)
		if tooSlow {
			svc.mux.Executors[rpc.FamilyAdmin].Submit(&slowConsumer{
				svc:    svc,
				group:  op.Group.GroupName,
				behind: svc.store.Max() - r.LastPos,
			})
		}
	}

	op.resp.SuggestBrokerID = suggest
	if code == protocol.ResponseSuccess {
		op.send(r)
		return
	}
	op.note(code, next)
	op.end(code, op.screen.remark(r.Status))
	op.Release()
}

// again makes the client repeat the pull at the same offset.
func (op *PullOp) again(remark string) {
	low, high, _ := op.cs.svc.store.Backend.QueueRange(op.Topic.TopicName, op.queueID)
	op.resp = codec.PullResponse{
		NextBeginOffset: op.offset,
		MinOffset:       low,
		MaxOffset:       high,
	}
	op.end(protocol.ResponsePullRetryImmediately, remark)
	op.Release()
}

// suggest returns the id of the broker that the client should pull from next: a follower, if the records have left the
// page cache (PullMessageProcessor.composeResponseHeader).
func (op *PullOp) suggest() int64 {
	svc := op.cs.svc
	switch {
	case !svc.Conf().SlaveRead:
		return protocol.MasterID
	case op.Result.LastPos >= 0 && svc.store.FarBack(op.Result.LastPos):
		return op.Group.WhichBrokerWhenConsumeSlowly
	}
	return op.Group.BrokerID
}

// slowConsumer is a group that has fallen so far behind that its reads would slow all others down: it may
// not consume any more (disableConsumeIfConsumerReadSlowly). It is a job of the admin executor.
type slowConsumer struct {
	svc    *Service
	group  string
	behind int64 // bytes of log
}

// Run implements job: it disables the group, unless that has already happened.
func (j *slowConsumer) Run() {
	group := j.svc.meta.Groups.Get(j.group)
	if group == nil || !group.ConsumeEnable {
		return
	}

	off := *group
	off.ConsumeEnable = false
	err := j.svc.meta.Groups.Put(&off)
	j.svc.Log.Warn("a consumer group has fallen too far behind and is disabled: enable it with updateSubGroup",
		"group", j.group, "behindBytes", j.behind,
		"limit", int64(j.svc.Conf().SlowConsumerBytes), "err", err)
}

// Refuse implements job: the next pull tries again.
func (j *slowConsumer) Refuse(string) {}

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
func (op *PullOp) note(code protocol.ResponseCode, next int64) {
	svc := op.cs.svc
	// The tables take names as bytes. The scratch buffer avoids two allocations.
	op.names = append(op.names[:0], op.Group.GroupName...)
	op.names = append(op.names, op.Topic.TopicName...)
	group := op.names[:len(op.Group.GroupName)]
	topic := op.names[len(op.Group.GroupName):]

	if status := op.Result.Status; next > op.offset && (status == engine.ReadOffsetTooSmall || status == engine.ReadRemoving) {
		// A new group has lost nothing, and a repeated pull nothing more.
		if pulled, ok := svc.clients.Offsets.PullOffset(group, topic, op.queueID); ok {
			from := max(op.offset, pulled)
			svc.store.Missed(evidence.MoveOffset, op.Group.GroupName, op.Topic.TopicName, op.queueID, from, next-from)
		}
	}
	if !svc.clients.Offsets.NotePull(group, topic, op.queueID, next) {
		svc.clients.NotePull(op.Group.GroupName, op.Topic.TopicName, op.queueID, op.offset)
	}
	if code == protocol.ResponseSuccess {
		stats := svc.Stats.Group(group, topic)
		count := int64(op.Result.Count())
		bytes := int64(op.Result.Bytes)
		svc.Stats.Pulled(stats, op.queueID, count, bytes, time.Since(op.began))
		return
	}
	svc.Stats.PullMissed(time.Since(op.began))
}

// moved sends the client to another offset, if a tool has reset its group or the log has lost messages that the group
// had consumed. It reports whether it has answered.
func (op *PullOp) moved(group, topic []byte) bool {
	offsets := op.cs.svc.clients.Offsets
	to, ok := offsets.TakeReset(group, topic, op.queueID)
	if !ok {
		to, ok = offsets.TakeBound(group, topic, op.queueID, op.offset)
	}
	if !ok {
		to, ok = op.ofLostTopic(group, topic)
	}
	if ok {
		op.answerReset(to)
	}
	return ok
}

// answerReset sends the client to the offset that a tool has set for its group.
func (op *PullOp) answerReset(to int64) {
	low, high, _ := op.cs.svc.store.Backend.QueueRange(op.Topic.TopicName, op.queueID)
	op.resp = codec.PullResponse{
		NextBeginOffset: to,
		MinOffset:       low,
		MaxOffset:       high,
	}
	op.end(protocol.ResponsePullOffsetMoved, "OFFSET_RESET")
	op.Release()
}

// end answers without records.
func (op *PullOp) end(code protocol.ResponseCode, remark string) {
	c := op.cs.Wire
	answer := codec.AppendPullResponse(c.Begin(), op.opaque, op.ser, code, remark, &op.resp, 0)
	c.End(answer)
}

// send answers with the records, and sees to the release of op.
func (op *PullOp) send(r *engine.ReadResult) {
	c := op.cs.Wire
	reading := op.reading // op may be released at any time from here on
	op.reading = memory.Reading{}
	defer reading.End()
	if !r.Borrowed() {
		c.EndPayload(op.beginFound(r), op)
		return
	}
	err := r.Use(func() {
		head := op.beginFound(r)
		c.EndBorrowed(head, op.ranges)
	})
	if err != nil {
		op.again(err.Error())
		return
	}
	op.Release()
}

// beginFound gathers the records, and begins their response on the connection.
func (op *PullOp) beginFound(r *engine.ReadResult) []byte {
	const code = protocol.ResponseSuccess
	size := op.Gather(r)
	op.note(code, r.NextOffset)
	op.owner.meta.Quotas.Settle(&op.grant, quota.Amount{Messages: int64(r.Count()), Bytes: int64(r.Bytes)})
	return codec.AppendPullResponse(op.cs.Wire.Begin(), op.opaque, op.ser, code, op.screen.remark(r.Status), &op.resp, size)
}

// Release implements remoting.Payload: it releases the records and returns op to the pool.
func (op *PullOp) Release() {
	op.owner.meta.Quotas.Settle(&op.grant, quota.Amount{})
	op.Result.Release()
	if op.queued {
		op.cs.Dequeue(opBytes)
		op.queued = false
	}
	op.reading.End()
	op.reading = memory.Reading{}
	op.starved = false
	clear(op.ranges)
	op.ranges = op.ranges[:0]
	op.PullParams = PullParams{}
	op.suspend = 0
	op.early = false
	op.query = engine.ReadQuery{}
	op.resp = codec.PullResponse{}
	op.err = nil
	op.rec = message.Record{}
	op.props = nil
	op.screen = Screen{}
	op.owner.PullPool.Put(op)
}

// refusePull answers a pull that does not get as far as the store.
func (svc *Service) refusePull(cs *pullConn, req *codec.Command, no *reject.Error, why Forbidden) {
	if req.IsOneway() {
		return
	}
	resp := codec.PullResponse{
		NextBeginOffset: cs.pull.QueueOffset,
		ForbiddenType:   int32(why),
	}
	c := cs.Wire
	answer := codec.AppendPullResponse(c.Begin(), req.Opaque, req.Serialize, no.Code, no.Remark, &resp, 0)
	c.End(answer)
}

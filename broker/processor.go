package broker

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"rmq/auth"
	"rmq/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// processors answer the requests of clients and tools other than sends and pulls
// (org.apache.rocketmq.broker.processor.ClientManageProcessor, ConsumerManageProcessor,
// QueryMessageProcessor, AdminBrokerProcessor). Safe for concurrent use.
type processors struct {
	*Broker

	// How long creations take: [0] those that failed, [1] those that succeeded.
	topicTimes [2]*histogram
	groupTimes [2]*histogram

	oldest atomic.Pointer[oldest]
}

func newProcessors(b *Broker) *processors {
	p := &processors{Broker: b}
	for i := range p.topicTimes {
		p.topicTimes[i] = newHistogram(createBounds)
		p.groupTimes[i] = newHistogram(createBounds)
	}
	p.configVersion.Store(&protocol.DataVersion{Timestamp: b.clock().UnixMilli()})
	return p
}

// row is a kind of request: who may send it, and who answers it.
type row struct {
	right   auth.Right
	process processor
}

// groupAndTopic requires a right to the topic in the ext field "topic", and to the group in the given ext field.
func groupAndTopic(group string, oneOf auth.Actions) auth.Right {
	return auth.Every(auth.Group(group, oneOf), auth.Topic("topic", oneOf))
}

// runtimeInfoRight lets every user ask for the leader, as clients do.
var runtimeInfoRight = auth.From(func(needs []auth.Need, req *protocol.Command) ([]auth.Need, error) {
	var h protocol.RuntimeInfoHeader
	if err := protocol.DecodeExt(req, &h); err != nil {
		return needs, err
	}
	if h.RoleOnly || h.ReplicationOnly {
		return needs, nil
	}
	return auth.Cluster(auth.Get).Needs(needs, req)
})

// resumeCheckRight requires a right to the topic of the request, or without one to the cluster.
var resumeCheckRight = auth.From(func(needs []auth.Need, req *protocol.Command) ([]auth.Need, error) {
	if req.GetString("topic") == "" {
		return auth.Cluster(auth.Update).Needs(needs, req)
	}
	return auth.Topic("topic", auth.Update).Needs(needs, req)
})

// The rights to read one entry. An update replaces the whole entry, so a tool reads it first to keep the rest.
var (
	mayReadTopic = orForUpdate(auth.Topic("topic", auth.Get), auth.Topic("topic", auth.Create))
	mayReadGroup = orForUpdate(auth.Group("group", auth.Get), auth.Group("group", auth.Create))
	mayReadACL   = orForUpdate(auth.Cluster(auth.Get), auth.Cluster(auth.Update))
)

// orForUpdate requires read, or change if the request has [protocol.ExtForUpdate]. One right with both actions would let
// a policy that denies changes also deny reading.
func orForUpdate(read, change auth.Right) auth.Right {
	return auth.From(func(needs []auth.Need, req *protocol.Command) ([]auth.Need, error) {
		if req.GetString(protocol.ExtForUpdate) == "true" {
			return change.Needs(needs, req)
		}
		return read.Needs(needs, req)
	})
}

// registerAll registers each request with its executor.
func (p *processors) registerAll(to func(code protocol.RequestCode, f family, right auth.Right, p processor)) {
	addAll := func(f family, rows map[protocol.RequestCode]row) {
		for code, r := range rows {
			to(code, f, r.right, r.process)
		}
	}

	addAll(familyClient, map[protocol.RequestCode]row{
		protocol.RequestUnregisterClient:  {auth.GroupIfNamed("consumerGroup", auth.Sub), handle(p.unregisterClient)},
		protocol.RequestCheckClientConfig: {auth.CheckClient, handle(p.checkClientConfig)},
	})
	to(protocol.RequestHeartBeat, familyHeartbeat, auth.Heartbeat, handle(p.heartbeat))
	recall := p.byLeader(handle(p.recallMessage))
	to(protocol.RequestRecallMessage, familySend, auth.Topic("topic", auth.Pub), recall)

	mayList := auth.Group("consumerGroup", auth.Sub|auth.Get)
	mayQuery := groupAndTopic("consumerGroup", auth.Sub|auth.Get)
	mayCommit := groupAndTopic("consumerGroup", auth.Sub|auth.Update)
	addAll(familyConsumer, map[protocol.RequestCode]row{
		protocol.RequestGetConsumerListByGroup: {mayList, p.byLeader(handle(p.consumerList))},
		protocol.RequestQueryConsumerOffset:    {mayQuery, handle(p.queryOffset)},
		protocol.RequestUpdateConsumerOffset:   {mayCommit, handle(p.updateOffset)},
	})

	addAll(familyPull, map[protocol.RequestCode]row{
		protocol.RequestPopMessage:                 {auth.Pull, p.popMessage},
		protocol.RequestAckMessage:                 {auth.Pull, handle(p.ackMessage)},
		protocol.RequestChangeMessageInvisibleTime: {auth.Pull, handle(p.changeInvisibleTime)},
		protocol.RequestBatchAckMessage:            {auth.AckBatch, handle(p.batchAck)},
		protocol.RequestCancelPop:                  {auth.Anyone, handle(p.cancelPop)},
		protocol.RequestPeekMessage:                {auth.Pull, p.peekMessage},
		protocol.RequestNotification:               {auth.Pull, p.notification},
		protocol.RequestPollingInfo:                {auth.Pull, handle(p.pollingInfo)},

		protocol.RequestPopLiteMessage:      {auth.Pull, p.popLite},
		protocol.RequestLiteSubscriptionCtl: {auth.SubscribeLite, handle(p.subscribeLite)},
	})

	maySearch := auth.Topic("topic", auth.Sub|auth.Get)
	mayView := auth.TopicIfNamed("topic", auth.Sub|auth.Get)
	addAll(familyQuery, map[protocol.RequestCode]row{
		protocol.RequestQueryMessage:    {maySearch, p.once(handle(p.queryMessage), noMessage)},
		protocol.RequestViewMessageByID: {mayView, handle(p.viewMessage)},
	})

	addAll(familyAdmin, p.adminProcessors())
	addAll(familyAdmin, p.userProcessors())
}

// adminProcessors returns the requests of the admin executor, except those about users.
func (p *processors) adminProcessors() map[protocol.RequestCode]row {
	// Rights to several resources at once.
	var (
		cloneOffsetRight = auth.Every(
			auth.Group("srcGroup", auth.Get),
			auth.Group("destGroup", auth.Update),
			auth.TopicIfNamed("topic", auth.Update),
		)
		correctionOffsetRight = auth.Every(
			auth.GroupsIfNamed("filterGroups", ",", auth.Update),
			groupAndTopic("compareGroup", auth.Get),
		)
		consumeQueueRight = auth.Every(
			auth.Topic("topic", auth.Get),
			auth.GroupIfNamed("consumerGroup", auth.Get),
		)
		consumeStatsRight = auth.Every(
			auth.Group("consumerGroup", auth.Get),
			auth.TopicIfNamed("topic", auth.Get),
			auth.TopicsIfNamed("topicList", ";", auth.Get),
		)
		consumeDirectlyRight = auth.Every(
			auth.Group("consumerGroup", auth.Sub),
			auth.TopicIfNamed("topic", auth.Sub),
		)
	)

	return map[protocol.RequestCode]row{
		protocol.RequestLockBatchMQ:   {auth.LockQueues, handle(p.lockBatch)},
		protocol.RequestUnlockBatchMQ: {auth.LockQueues, handle(p.unlockBatch)},

		protocol.RequestQueryAssignment:          {auth.QueryAssignment, p.byLeader(handle(p.queryAssignment))},
		protocol.RequestSetMessageRequestMode:    {auth.SetMode, p.leading(handle(p.setRequestMode))},
		protocol.RequestGetAllMessageRequestMode: {auth.Cluster(auth.Get | auth.List), handle(p.allRequestModes)},

		protocol.RequestGetBrokerLiteInfo:   {auth.Cluster(auth.Get), handle(p.brokerLiteInfo)},
		protocol.RequestGetParentTopicInfo:  {auth.Topic("topic", auth.Get), handle(p.parentTopicInfo)},
		protocol.RequestGetLiteTopicInfo:    {auth.Topic("parentTopic", auth.Get), handle(p.liteTopicInfo)},
		protocol.RequestGetLiteClientInfo:   {auth.Group("group", auth.Get), handle(p.liteClientInfo)},
		protocol.RequestGetLiteGroupInfo:    {auth.Group("group", auth.Get), handle(p.liteGroupInfo)},
		protocol.RequestTriggerLiteDispatch: {auth.Group("group", auth.Update), handle(p.triggerLiteDispatch)},

		protocol.RequestGetMaxOffset:            {auth.Topic("topic", auth.Sub|auth.Get), handle(p.maxOffset)},
		protocol.RequestGetMinOffset:            {auth.Topic("topic", auth.Sub|auth.Get), handle(p.minOffset)},
		protocol.RequestSearchOffsetByTimestamp: {auth.Topic("topic", auth.Sub|auth.Get), handle(p.searchOffset)},
		protocol.RequestGetEarliestMsgStoreTime: {auth.Topic("topic", auth.Sub|auth.Get), handle(p.earliestStoreTime)},
		protocol.RequestCloneGroupOffset:        {cloneOffsetRight, p.leading(handle(p.cloneOffset))},
		protocol.RequestQueryCorrectionOffset:   {correctionOffsetRight, handle(p.correctionOffset)},
		protocol.RequestQueryTopicsByConsumer:   {auth.Group("group", auth.Get), handle(p.topicsByConsumer)},
		protocol.RequestGetAllConsumerOffset:    {auth.Node, handle(p.allOffsets)},
		protocol.RequestGetAllDelayOffset:       {auth.Node, handle(p.allDelayOffsets)},
		protocol.RequestGetTimerCheckPoint:      {auth.Node, handle(p.timerCheckpoint)},
		protocol.RequestGetTimerMetrics:         {auth.Cluster(auth.Get), handle(p.timerMetrics)},
		protocol.RequestSwitchTimerEngine:       {auth.Cluster(auth.Update), handle(p.switchTimerEngine)},

		protocol.RequestUpdateAndCreateTopic:         {auth.Topic("topic", auth.Create), p.leading(timed(&p.topicTimes, p.updateTopic))},
		protocol.RequestUpdateAndCreateTopicList:     {auth.CreateTopics, p.leading(timed(&p.topicTimes, p.updateTopicList))},
		protocol.RequestDeleteTopicInBroker:          {auth.Topic("topic", auth.Delete), p.relayed(handle(p.deleteTopic))},
		protocol.RequestDeleteTopicList:              {auth.DeleteTopics, p.relayed(handle(p.deleteTopicList))},
		protocol.RequestGetAllTopicConfig:            {auth.Cluster(auth.Get | auth.List), handle(p.allTopics)},
		protocol.RequestGetTopicConfig:               {mayReadTopic, handle(p.topicConfig)},
		protocol.RequestGetTopicStatsInfo:            {auth.Topic("topic", auth.Get), handle(p.topicStats)},
		protocol.RequestGetSystemTopicListFromBroker: {auth.Cluster(auth.Get | auth.List), handle(p.systemTopics)},
		protocol.RequestQueryTopicConsumeByWho:       {auth.Topic("topic", auth.Get), handle(p.consumedByWho)},
		protocol.RequestQueryConsumeTimeSpan:         {groupAndTopic("group", auth.Get), p.once(handle(p.consumeTimeSpan), noTimeSpan)},
		protocol.RequestQueryConsumeQueue:            {consumeQueueRight, handle(p.queryConsumeQueue)},
		protocol.RequestCleanUnusedTopic:             {auth.Cluster(auth.Update), p.leading(handle(p.cleanUnusedTopics))},
		protocol.RequestCleanExpiredConsumeQueue:     {auth.Cluster(auth.Update), handle(p.cleanExpiredQueues)},
		protocol.RequestScrub:                        {auth.Cluster(auth.Update), handle(p.scrub)},
		protocol.RequestDeleteExpiredCommitLog:       {auth.Cluster(auth.Update), handle(p.deleteExpired)},

		protocol.RequestUpdateAndCreateSubscriptionGroup:     {auth.CreateGroup, p.leading(timed(&p.groupTimes, p.updateGroup))},
		protocol.RequestUpdateAndCreateSubscriptionGroupList: {auth.CreateGroups, p.leading(timed(&p.groupTimes, p.updateGroupList))},

		protocol.RequestGetAllSubscriptionGroupConfig: {auth.Cluster(auth.Get | auth.List), handle(p.allGroups)},
		protocol.RequestGetSubscriptionGroupConfig:    {mayReadGroup, handle(p.groupConfig)},
		protocol.RequestDeleteSubscriptionGroup:       {auth.Group("groupName", auth.Delete), p.leading(handle(p.deleteGroup))},
		protocol.RequestUpdateAndGetGroupForbidden:    {groupAndTopic("group", auth.Update), p.leading(handle(p.groupForbidden))},
		protocol.RequestGetConsumerConnectionList:     {auth.Group("consumerGroup", auth.Get), handle(p.consumerConnections)},
		protocol.RequestGetProducerConnectionList:     {auth.Cluster(auth.Get), handle(p.producerConnections)},
		protocol.RequestGetAllProducerInfo:            {auth.Cluster(auth.Get), handle(p.allProducers)},
		protocol.RequestQuerySubscriptionByConsumer:   {groupAndTopic("group", auth.Get), handle(p.subscription)},
		protocol.RequestGetConsumeStats:               {consumeStatsRight, handle(p.consumeStats)},
		protocol.RequestGetMessageState:               {groupAndTopic("consumerGroup", auth.Get), handle(p.messageState)},
		protocol.RequestGetBrokerConsumeStats:         {auth.Cluster(auth.Get), handle(p.brokerConsumeStats)},

		protocol.RequestGetConsumerRunningInfo:          {auth.Group("consumerGroup", auth.Get), handle(p.consumerRunningInfo)},
		protocol.RequestConsumeMessageDirectly:          {consumeDirectlyRight, handle(p.consumeDirectly)},
		protocol.RequestInvokeBrokerToGetConsumerStatus: {groupAndTopic("group", auth.Get), handle(p.consumerStatus)},
		protocol.RequestInvokeBrokerToResetOffset:       {groupAndTopic("group", auth.Update), p.byLeader(handle(p.resetOffset))},
		protocol.RequestViewBrokerStatsData:             {auth.Cluster(auth.Get), handle(p.viewStats)},
		protocol.RequestGetBrokerRuntimeInfo:            {runtimeInfoRight, handle(p.runtimeInfo)},
		protocol.RequestGetHistory:                      {auth.Cluster(auth.Get), handle(p.answerHistory)},
		protocol.RequestGetBrokerHAStatus:               {auth.Cluster(auth.Get), handle(p.haStatus)},
		protocol.RequestGetBrokerEpochCache:             {auth.Cluster(auth.Get), handle(p.epochs)},
		protocol.RequestPromoteReplica:                  {auth.Cluster(auth.Update), handle(p.promote)},
		protocol.RequestTransferLeader:                  {auth.Cluster(auth.Update), handle(p.transferLeader)},
		protocol.RequestChangeMember:                    {auth.Cluster(auth.Update), handle(p.changeMember)},
		protocol.RequestResumeCheckHalfMessage:          {resumeCheckRight, p.mayResume(p.relayed(handle(p.resumeCheck)))},
		protocol.RequestMergeOffsets:                    {auth.Node, p.leading(handle(p.mergeOffsets))},
		protocol.RequestGetBrokerConfig:                 {auth.Cluster(auth.Get), handle(p.brokerConfig)},
		protocol.RequestUpdateBrokerConfig:              {auth.Cluster(auth.Update), handle(p.updateBrokerConfig)},
	}
}

// exchange is one request on its way to an answer.
type exchange struct {
	conn *remoting.Conn
	req  *protocol.Command
	resp *protocol.Command // SUCCESS, to be filled
}

// noHeader is for requests without ext fields.
type noHeader struct{}

// handle makes a processor of f. f gets the decoded header of the request and fills the answer, or
// returns an error: an [*answerError], a remark about a bad parameter, or any other error,
// which becomes a SYSTEM_ERROR.
func handle[H any](f func(x *exchange, h *H) error) processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		x := exchange{
			conn: c,
			req:  req,
			resp: protocol.NewResponse(req, protocol.ResponseSuccess, ""),
		}
		var h H
		err := protocol.DecodeExt(req, &h)
		if err == nil {
			err = f(&x, &h)
		}
		if err != nil {
			return answerOf(err).answer(req)
		}
		return x.resp
	}
}

// timed makes a processor of f that records its duration: in times[0] if it fails, else in times[1].
func timed[H any](times *[2]*histogram, f func(x *exchange, h *H) error) processor {
	return handle(func(x *exchange, h *H) error {
		began := time.Now()
		err := f(x, h)
		good := 0
		if err == nil {
			good = 1
		}
		took := time.Since(began)
		times[good].add(int64(took), 1)
		return err
	})
}

// answerError is an answer other than SUCCESS.
type answerError struct {
	code   protocol.ResponseCode
	remark string
}

func (e *answerError) Error() string {
	return fmt.Sprintf("%s: %s", e.code, e.remark)
}

// answerf returns an error that makes a processor answer with code and a formatted remark.
func answerf(code protocol.ResponseCode, format string, args ...any) error {
	return &answerError{
		code:   code,
		remark: fmt.Sprintf(format, args...),
	}
}

// answerOf returns the response code and remark for the error of a processor.
func answerOf(err error) *refusal {
	var a *answerError
	var r remark
	var other *replication.NotLeaderError
	switch {
	case errors.As(err, &a):
		return refuse(a.code, a.remark)
	case errors.As(err, &r):
		return refuse(protocol.ResponseInvalidParameter, string(r))
	case errors.As(err, &other):
		return refuseNotLeader(other)
	case stored(err):
		code, text, _ := storeCode(err)
		return refuse(code, unknownOutcome+text)
	}
	return refuse(protocol.ResponseSystemError, err.Error())
}

// leading wraps a processor that only a leader may run, because it changes tables that other nodes follow.
func (p *processors) leading(f processor) processor {
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		if !p.leads.Load() {
			no := p.notLeading()
			no.remark = "Can't modify topic or subscription group from slave broker, " +
				"please execute it from master broker. " + no.remark
			return no.answer(req)
		}
		resp := f(c, req)
		// A node that has stopped leading meanwhile saves nothing, and reports no error.
		if resp != nil && resp.Err() == nil && !p.leads.Load() {
			no := p.notLeading()
			no.remark = unknownOutcome + no.remark
			return no.answer(req)
		}
		return resp
	}
}

// extRelayed marks a request that another node has handed on.
const extRelayed = "relayed"

// relayed is like leading, for requests that tools send to every node of a name: a follower passes them to the leader.
func (p *processors) relayed(f processor) processor {
	here := p.leading(f)
	return func(c *remoting.Conn, req *protocol.Command) *protocol.Command {
		st := p.roles.newest()
		hasLeader := st.Role == replication.Follower && st.Client != ""
		alreadyRelayed := req.GetString(extRelayed) != ""
		if p.leads.Load() || !hasLeader || alreadyRelayed {
			return here(c, req)
		}

		ctx, cancel := createContext()
		defer cancel()
		again := req.Clone()
		again.Add(extRelayed, "true")
		resp, err := p.registrar.client.Call(ctx, st.Client, again)
		if err != nil { // the leader is gone, or about to be replaced
			return here(c, req)
		}
		if resp.Code == int32(protocol.ResponseNoPermission) && p.conf().NodeCredentials == "" {
			return protocol.NewResponse(req, protocol.ResponseNoPermission, fmt.Sprintf(
				"the master takes no changes from a slave without innerClientAuthenticationCredentials: "+
					"make the change there (-b %s), its slaves copy it", st.Client))
		}
		return protocol.NewResponse(req, protocol.ResponseCode(resp.Code), string(resp.Remark))
	}
}

// body makes v the body of the answer.
func (x *exchange) body(v any) error {
	x.resp.Body = protocol.EncodeBody(v)
	if n := len(x.resp.Body); n > maxBodyBytes {
		return answerf(protocol.ResponseSystemError,
			"the answer has %d bytes, a frame has room for %d: ask for less", n, maxBodyBytes)
	}
	return nil
}

// ext makes the members of h the ext fields of the answer.
func (x *exchange) ext(h any) error {
	protocol.EncodeExt(x.resp, h)
	return nil
}

// maxBodyBytes leaves room for a header in the largest frame.
const maxBodyBytes = protocol.MaxFrameBytes - 64<<10

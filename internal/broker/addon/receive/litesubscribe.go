package receive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	maxLiteClientBytes = 255
	// liteCatchUp bounds the wait of a request for the index. Clients give up after 3 s.
	liteCatchUp = 2 * time.Second
)

// liteParent returns the index of a topic that a request names.
func (svc *Service) liteParent(topic string) (*lite.Index, error) {
	if svc.meta.Topics.Get(topic) == nil {
		return nil, reject.Errorf(protocol.ResponseTopicNotExist,
			"there is no topic %.255s: create it with mqadmin updateTopic -a +message.type=LITE", topic)
	}
	x := svc.Lites.Index(topic)
	if x == nil {
		return nil, reject.Invalidf("the topic %s has no lite topics: see mqadmin updateTopic -a +message.type=LITE", topic)
	}
	return x, nil
}

// liteGroup returns the group of a client that consumes lite topics. A group created here is bound to topic.
func (svc *Service) liteGroup(name, topic, client string) (*protocol.SubscriptionGroupConfig, error) {
	if !svc.lead.Writes() {
		return nil, lead.ErrNotWriting
	}
	if strings.TrimSpace(client) == "" || len(client) > maxLiteClientBytes {
		return nil, reject.Invalidf("the id of the client has %d bytes or is blank, use 1 to %d", len(client), maxLiteClientBytes)
	}
	if _, err := svc.liteParent(topic); err != nil {
		return nil, err
	}

	fix := fmt.Sprintf("mqadmin updateSubGroup -g %.255s --attributes +%s=%s", name, codec.AttrLiteTopic, topic)
	g := svc.meta.Groups.FindWith(name, map[string]string{codec.AttrLiteTopic: topic})
	switch {
	case g == nil:
		return nil, reject.Errorf(protocol.ResponseSubscriptionGroupNotExist,
			"there is no such consumer group: create it with %s", fix)
	case codec.LiteParent(g) != topic:
		return nil, reject.Invalidf("consumer group %s is not bound to the topic %s: use another one, or %s",
			name, topic, fix)
	case !svc.Lites.subs.HasRoom(lite.Binding{Group: name, Topic: topic}, client):
		return nil, reject.Errorf(protocol.ResponseSystemBusy,
			"the broker has its limit of %d consumers of lite topics: give each more lite topics", lite.MaxClients)
	default:
		return g, nil
	}
}

// subscribeLite answers 200071: clients change the lite topics that they consume.
func (svc *Service) subscribeLite(x *rpc.Exchange, _ *rpc.NoHeader) error {
	term := svc.lead.Term()
	var b codec.LiteSubscriptionBody
	if err := codec.DecodeBody(x.Req.Body, &b); err != nil {
		return reject.Invalidf("subscriptions to lite topics: %v", err)
	}
	if len(b.SubscriptionSet) == 0 {
		return reject.Errorf(protocol.ResponseIllegalOperation, "the request has no subscription")
	}

	var err error
	for i := 0; err == nil && i < len(b.SubscriptionSet); i++ {
		err = svc.changeSubscription(x.Conn, &b.SubscriptionSet[i])
	}
	if quota, ok := errors.AsType[*lite.QuotaError](err); ok {
		lack := svc.Memory.Lacks(memory.LiteReader, "further subscriptions to lite topics")
		return reject.Errorf(protocol.ResponseLiteSubscriptionQuotaExceeded, "%v", cmp.Or[error](lack, quota))
	}
	if err != nil {
		return err
	}

	defer svc.mux.StepAside(rpc.FamilyPull).Return()
	// Save the positions first: another leader must not get a subscription without its start offset.
	if err := svc.Pops.save(); err != nil {
		return err
	}
	return svc.saveState(&svc.Lites.saver, term)
}

// changeSubscription applies one action of a client to its subscriptions.
func (svc *Service) changeSubscription(conn *remoting.Conn, s *codec.LiteSubscription) error {
	group, err := svc.liteGroup(s.Group, s.Topic, s.ClientID)
	if err != nil {
		return err
	}
	for _, name := range s.LiteTopicSet {
		if err := message.CheckLiteTopic(name); err != nil {
			return reject.Invalid(err.Error())
		}
	}

	r := &lite.Request{
		Binding:   lite.Binding{Group: s.Group, Topic: s.Topic},
		Client:    s.ClientID,
		Conn:      conn,
		Names:     s.LiteTopicSet,
		Exclusive: codec.LiteExclusive(group),
		Quota:     int(codec.LiteQuota(group)),
		Limit:     svc.Conf().MaxLiteSubscriptions,
	}
	if !svc.Memory.Fits(memory.LiteReader) {
		_, subscriptions := svc.Lites.subs.Len()
		r.Limit = min(r.Limit, subscriptions)
	}
	adds := s.Action == codec.LitePartialAdd || s.Action == codec.LiteCompleteAdd
	switch {
	case adds && !group.ConsumeEnable:
		return reject.Errorf(protocol.ResponseNoPermission,
			"consumer group %s may not consume: see mqadmin updateSubGroup -s true", s.Group)
	case s.Action == codec.LitePartialAdd && codec.LiteWildcard(group) && len(r.Names) > 0:
		return reject.Errorf(protocol.ResponseIllegalOperation,
			"consumer group %s gets all lite topics (%s), and subscribes to none", s.Group, codec.AttrLiteWildcard)
	case adds && codec.LiteWildcard(group):
		// A wildcard group gets every lite topic, so there is nothing to record.
		return nil
	case s.Action == codec.LitePartialAdd:
		replay := group.Attributes[codec.AttrLiteResetExclusive] == "true"
		return svc.Lites.add(r, s.OffsetOption, replay)
	case s.Action == codec.LiteCompleteAdd:
		added, lost, err := svc.Lites.subs.Replace(r)
		svc.Lites.subs.Announce(r.Binding, added...)
		notifyLosses(r.Group, lost)
		return err
	case s.Action == codec.LitePartialRemove:
		for _, id := range svc.Lites.subs.Remove(r) {
			if group.Attributes[codec.AttrLiteResetUnsubscribe] == "true" {
				svc.Lites.move(r.Binding, id, 0)
			}
		}
		return nil
	case s.Action == codec.LiteCompleteRemove:
		svc.Lites.subs.Forget(r.Binding, r.Client)
		return nil
	}
	return reject.Invalidf("the action is %.40q, use PARTIAL_ADD, PARTIAL_REMOVE, COMPLETE_ADD or COMPLETE_REMOVE", s.Action)
}

// add subscribes a client. With replay, a lite topic that it takes over from another member starts again at its first
// message.
func (s *liteTopics) add(r *lite.Request, start *codec.OffsetOption, replay bool) error {
	ids := make([]lite.ID, len(r.Names))
	for i, name := range r.Names {
		ids[i] = lite.IDOf(name)
	}
	starts, err := s.starts(r.Topic, ids, start)
	if err != nil {
		return err
	}

	// Keep pops out until the positions have moved, or they would deliver from the old ones.
	if len(starts) > 0 || replay {
		s.moving.Lock()
		defer s.moving.Unlock()
	}
	lost, err := s.subs.Add(r)
	if err != nil {
		return err
	}
	for _, l := range lost {
		if replay {
			s.move(r.Binding, lite.IDOf(l.Name), 0)
		}
	}
	for i, offset := range starts {
		s.move(r.Binding, ids[i], offset)
	}

	s.subs.Announce(r.Binding, ids...)
	notifyLosses(r.Group, lost)
	return nil
}

// starts returns the offset at which each lite topic is to begin, or nil if the group goes on where it is.
func (s *liteTopics) starts(
	topic string,
	ids []lite.ID,
	o *codec.OffsetOption,
) (offsets []int64, err error) {
	resume := codec.OffsetOption{Type: codec.OffsetByPolicy, Value: codec.PolicyLast}
	if o == nil || *o == resume {
		return nil, nil
	}
	if o.Value < 0 {
		return nil, reject.Invalidf("the start offset is %d, use 0 or more", o.Value)
	}

	x, err := s.wholeIndex(topic)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		offset, err := s.startOffset(x, topic, id, o)
		if err != nil {
			return nil, err
		}
		offsets = append(offsets, offset)
	}
	return offsets, nil
}

// catchUp waits until an index has every acknowledged message.
func (s *liteTopics) catchUp(x *lite.Index) error {
	ctx, cancel := context.WithTimeout(context.Background(), liteCatchUp)
	defer cancel()
	visible := s.svc.store.Stats().Visible
	if err := s.svc.store.WaitDispatchedPos(ctx, visible); err != nil {
		return err
	}
	return x.CatchUp(ctx)
}

// startOffset returns the offset in the parent that o selects for one lite topic.
func (s *liteTopics) startOffset(
	x *lite.Index,
	topic string,
	id lite.ID,
	o *codec.OffsetOption,
) (int64, error) {
	end := x.Next()
	number := o.Value
	switch {
	case o.Type == codec.OffsetByPolicy && o.Value == codec.PolicyMin:
		return 0, nil
	case o.Type == codec.OffsetByPolicy && o.Value == codec.PolicyMax:
		return end, nil
	case o.Type == codec.OffsetByTime:
		return s.svc.store.OffsetByTime(topic, lite.Queue, o.Value, engine.LowerBound)
	case o.Type == codec.OffsetByTail:
		last, _ := x.Last(id)
		number = last.Number + 1 - o.Value
	case o.Type != codec.OffsetByNumber:
		return 0, reject.Invalidf("the start offset is %.40q %d, use POLICY 0 to 2, OFFSET, TAIL_N or TIMESTAMP",
			o.Type, o.Value)
	}

	m, ok, err := x.Seek(id, number)
	if !ok {
		return end, err
	}
	return m.Offset, nil
}

// move sets a group's position in a lite topic. The receipts of messages under way become invalid.
func (s *liteTopics) move(b lite.Binding, id lite.ID, offset int64) {
	q := s.svc.Pops.Table.Enter(liteKey(b, id))
	defer q.Turn.Unlock()
	q.Reset(offset)
	s.offer(q)
}

// notifyLosses sends NOTIFY_UNSUBSCRIBE_LITE. A client that misses it gets another when it next sends its complete set.
func notifyLosses(group string, lost []lite.Loss) {
	for _, l := range lost {
		conn, ok := l.Conn.(*remoting.Conn)
		if !ok {
			continue
		}
		req := codec.NewRequest(codec.RequestNotifyUnsubscribeLite)
		req.MarkOneway()
		codec.EncodeExt(req, codec.UnsubscribeLiteHeader{
			LiteTopic:     l.Name,
			ConsumerGroup: group,
			ClientID:      l.Client,
		})
		_ = conn.Oneway(req)
	}
}

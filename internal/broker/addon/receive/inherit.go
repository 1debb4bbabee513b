package receive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/addon/receive/revive"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/message"
)

// groupQueue is a queue as one group consumes it.
type groupQueue struct {
	group, topic string
	id           int32
}

// Inheritance is one search for the messages that pop consumers of Apache's broker have not finished, see package revive.
// They become open messages of their own queues, as if this broker had delivered them.
//
// Groups that consume in order need nothing: Apache moves their offsets only with an acknowledgement.
type Inheritance struct {
	Svc *Service
	// open has the number of deliveries so far, by queue and offset.
	open map[groupQueue]map[int64]int32
	// passed has the offsets to commit in the revive and retry topics, so that no later search finds the messages again.
	passed map[groupQueue]int64
	copied int // retries whose original has expired
	gone   int // messages that retention has removed
}

// inheritPause is the time after a search that has failed.
const inheritPause = time.Second

// InheritPops runs when this node begins to lead. It tries again until it has succeeded, or another node leads.
func (svc *Service) InheritPops(ctx context.Context) error {
	svc.inheriting.Lock()
	defer svc.inheriting.Unlock()
	svc.searching.Store(true)
	defer svc.searching.Store(false)

	var trouble run.Seldom
	for svc.lead.Writes() {
		h := &Inheritance{
			Svc:    svc,
			open:   map[groupQueue]map[int64]int32{},
			passed: map[groupQueue]int64{},
		}
		err := h.run(ctx)
		if err == nil || ctx.Err() != nil {
			break
		}
		if reject.UnlessElsewhere(err) != nil && trouble.Due("") {
			svc.Log.Error("the messages that pop consumers of Apache's broker have not finished cannot be taken over yet: "+
				"they wait, trying again", "err", err)
		}
		if !run.Sleep(ctx, inheritPause, nil) {
			break
		}
	}
	return nil
}

// run saves the open messages first, and the marks that end the search last. A crash in between repeats deliveries, and
// loses none.
func (h *Inheritance) run(ctx context.Context) error {
	svc := h.Svc

	// The timer moves records into the revive topic meanwhile, so that topic is read second.
	log := revive.Log{}
	fromApache, err := svc.Timer.Inherited(ctx, log.Add)
	if err != nil {
		return err
	}
	if err := svc.store.WaitDispatchedPos(ctx, svc.store.Max()); err != nil {
		return err
	}
	for _, t := range svc.meta.Topics.All() {
		switch {
		case strings.HasPrefix(t.TopicName, names.ReviveTopicPrefix):
			err = h.readRevive(ctx, t.TopicName, t.ReadQueueNums, log, fromApache)
		case names.IsRetryTopic(t.TopicName):
			err = h.readRetries(ctx, t.TopicName, t.ReadQueueNums)
		}
		if err != nil {
			return err
		}
	}
	for q, offsets := range log.Open() {
		if err := h.addInFlight(ctx, groupQueue{q.Group, q.Topic, q.ID}, offsets); err != nil {
			return err
		}
	}

	if err := h.save(); err != nil || !fromApache {
		return err
	}
	return reject.UnlessStored(svc.Timer.Settled())
}

// each calls f with the messages of a queue from an offset on, and returns the end of the queue.
func (h *Inheritance) each(
	ctx context.Context,
	q groupQueue,
	from int64,
	f func(r *message.Record) error,
) (end int64, err error) {
	low, high, _ := h.Svc.store.QueueRange(q.topic, q.id)
	for offset := max(from, low); offset < high && err == nil; offset++ {
		err = errors.Join(ctx.Err(), h.with(q, offset, f))
	}
	return high, err
}

// with calls f with one message, unless the log no longer has it.
func (h *Inheritance) with(q groupQueue, offset int64, f func(r *message.Record) error) error {
	rec, err := h.Svc.Pops.record(q.topic, q.id, offset)
	if err != nil {
		return err
	}
	var r message.Record
	if parsed := message.ParseRecord(rec, &r) == nil; !parsed {
		h.gone++
		return nil
	}
	return f(&r)
}

// readRevive adds the records that Apache's broker has not handled to log. Unless that broker has run last, the records
// that our own timer has delivered do not count: they were found while they waited.
func (h *Inheritance) readRevive(ctx context.Context, topic string, queues int32, log revive.Log, fromApache bool) error {
	for id := range queues {
		q := groupQueue{names.ReviveGroup, topic, id}
		from := int64(0)
		if last, ok := h.Svc.clients.Offsets.Query([]byte(q.group), []byte(topic), id); ok {
			from = last + 1
		}
		end, err := h.each(ctx, q, from, func(r *message.Record) error {
			if fromApache || r.PreparedTransactionOffset == 0 {
				log.Add(r)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if end > from {
			h.passed[q] = end - 1
		}
	}
	return nil
}

// readRetries adds the messages that wait in a retry topic, if Apache's broker has made it for pop consumers.
func (h *Inheritance) readRetries(ctx context.Context, retry string, queues int32) error {
	group, topic, ok := h.SplitRetry(retry)
	if !ok {
		return nil
	}
	for id := range queues {
		q := groupQueue{group, retry, id}
		from, sure := h.Svc.clients.Offsets.Query([]byte(group), []byte(retry), id)
		end, err := h.each(ctx, q, from, func(r *message.Record) error {
			// Without an offset this may be the topic of a deleted group. Ordinary retries name their topic.
			if !sure && r.Properties.Get(names.PropRetryTopic) != nil {
				return nil
			}
			sure = true
			return h.addRetry(ctx, group, topic, r, max(r.ReconsumeTimes, 1))
		})
		if err != nil {
			return err
		}
		if sure && end > from {
			h.passed[q] = end
		}
	}
	return nil
}

// popRetrySeparators are the characters between group and topic in the name of a retry topic, by enableRetryTopicV2.
const popRetrySeparators = "_+"

// SplitRetry returns the group and the topic of %RETRY%GROUP_TOPIC. Both names may contain the separator, and the
// ordinary retry topic of another group may look the same. Apache gives the group an offset when it makes the topic.
func (h *Inheritance) SplitRetry(retry string) (group, topic string, ok bool) {
	svc := h.Svc
	name := strings.TrimPrefix(retry, message.RetryPrefix)
	for i, c := range name {
		if !strings.ContainsRune(popRetrySeparators, c) || svc.meta.Topics.Get(name[i+1:]) == nil {
			continue
		}
		if len(svc.clients.Offsets.Offsets(name[:i], retry)) > 0 {
			return name[:i], name[i+1:], true
		}
		// A slave may lack the newest offsets.
		if svc.meta.Groups.Get(name) == nil && svc.meta.Groups.Get(name[:i]) != nil {
			group = name[:i]
			topic = name[i+1:]
		}
	}
	return group, topic, group != ""
}

// addInFlight adds messages that were delivered from a topic, or from its retry topic.
func (h *Inheritance) addInFlight(ctx context.Context, q groupQueue, offsets []int64) error {
	// The topic of a retry follows the group and one separator.
	rest, retried := strings.CutPrefix(q.topic, message.RetryPrefix+q.group)
	retried = retried && rest != ""
	topic := q.topic
	if retried {
		topic = rest[1:]
	}
	if h.Svc.meta.Topics.Get(topic) == nil || q.group == "" || !names.LegalName(q.group) {
		return nil // the topic was deleted, or the checkpoint is not Apache's
	}

	for _, offset := range offsets {
		err := h.with(q, offset, func(r *message.Record) error {
			if retried {
				return h.addRetry(ctx, q.group, topic, r, r.ReconsumeTimes+1)
			}
			h.add(q, offset, 1)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// add notes a message that was delivered so many times.
func (h *Inheritance) add(q groupQueue, offset int64, times int32) {
	if h.open[q] == nil {
		h.open[q] = map[int64]int32{}
	}
	h.open[q][offset] = max(h.open[q][offset], times)
}

// addRetry adds the original of a copy in a retry topic. If the index cannot find it, the copy goes to the ordinary
// retry topic of the group, which its consumers read too.
func (h *Inheritance) addRetry(ctx context.Context, group, topic string, r *message.Record, times int32) error {
	svc := h.Svc
	if id, offset, ok := h.original(topic, r); ok {
		h.add(groupQueue{group, topic, id}, offset, times)
		return nil
	}

	retry, err := svc.meta.Topics.CreateRetry(ctx, group, 1, false, false)
	if err != nil {
		return err
	}
	// Without an offset a consumer might begin after the copy.
	if _, ok := svc.clients.Offsets.Query([]byte(group), []byte(retry.TopicName), 0); !ok {
		low, _, _ := svc.store.Backend.QueueRange(retry.TopicName, 0)
		h.passed[groupQueue{group, retry.TopicName, 0}] = low
		svc.clients.Offsets.Commit([]byte(group), []byte(retry.TopicName), 0, low)
	}

	d := msgstore.RetryDraft(r)
	d.Replace(names.PropRetryTopic, topic)
	d.Topic = retry.TopicName
	d.V2 = len(d.Topic) > message.MaxTopicBytesV1
	d.ReconsumeTimes = times
	d.StoreHost = svc.StoreHost
	if no := svc.store.StoreInternal(&d); no != nil {
		return errors.New(no.Remark)
	}
	h.copied++
	return nil
}

// originalsPerKey bounds the messages with the same unique key that are compared.
const originalsPerKey = 1024

// original finds the message in topic that a retry was copied from.
func (h *Inheritance) original(topic string, retry *message.Record) (id int32, offset int64, ok bool) {
	key := retry.Properties.Get(message.PropUniqKey)
	found, _ := h.Svc.store.QueryKey(topic, string(key), originalsPerKey, 0, math.MaxInt64) // there may be no index
	for _, pos := range found {
		_ = h.Svc.meta.Lookup(pos, func(m *message.Record) error { // it may have expired
			same := string(m.Topic) == topic && bytes.Equal(m.Properties.Get(message.PropUniqKey), key) && bytes.Equal(m.Body, retry.Body)
			// The index also has the messages of an earlier topic of this name.
			entries, _ := h.Svc.store.Backend.Entries(topic, m.QueueID, m.QueueOffset, 1)
			if same && len(entries) == 1 && entries[0].Offset <= pos && pos-entries[0].Offset < int64(entries[0].Size) {
				id = m.QueueID
				offset = m.QueueOffset
				ok = true
			}
			return nil
		})
		if ok {
			break
		}
	}
	return id, offset, ok
}

// save writes the open messages into the log, and then the offsets.
func (h *Inheritance) save() error {
	svc := h.Svc
	if len(h.open) == 0 && len(h.passed) == 0 {
		return nil
	}
	if !svc.lead.Writes() {
		return errors.New("another node leads")
	}

	messages := 0
	for q, open := range h.open {
		if err := svc.Pops.Table.Merge(h.lines(q, open)); err != nil {
			return err
		}
		messages += len(open)
	}
	if messages > 0 {
		// A merge leaves no list of changes, so the table is written whole.
		svc.tables.Table(PopName).Elsewhere.Store(true)
		svc.Pops.Saver.Changed()
		if err := reject.UnlessStored(svc.Pops.Saver.Save()); err != nil {
			return err
		}
	}

	// Here the offset of a group is its first message without an acknowledgement. Members that pull rely on that.
	for q, open := range h.open {
		committed, _ := svc.clients.Offsets.Query([]byte(q.group), []byte(q.topic), q.id)
		h.passed[q] = min(committed, slices.Min(slices.Collect(maps.Keys(open))))
	}
	for q, offset := range h.passed {
		svc.clients.Offsets.Commit([]byte(q.group), []byte(q.topic), q.id, offset)
	}
	if err := reject.UnlessStored(svc.clients.Offsets.Saver.Save()); err != nil {
		return err
	}

	if messages+h.copied > 0 {
		svc.Log.Info("took over the messages that pop consumers of Apache's broker have not finished: they are delivered again",
			"messages", messages+h.copied, "throughRetryTopics", h.copied)
	}
	if h.gone > 0 {
		svc.Log.Warn("messages that pop consumers of Apache's broker have not finished are no longer in this log",
			"messages", h.gone)
	}
	return nil
}

// lines returns the change of the pop table that makes the messages of one queue due now, see [pop.Table.Merge].
func (h *Inheritance) lines(q groupQueue, open map[int64]int32) []byte {
	svc := h.Svc
	offsets := slices.Sorted(maps.Keys(open))
	next, ok := svc.clients.Offsets.Query([]byte(q.group), []byte(q.topic), q.id)
	if !ok {
		next = offsets[0]
		svc.clients.Offsets.Commit([]byte(q.group), []byte(q.topic), q.id, next)
	}
	text := fmt.Appendf(nil, "q %s %s %d %d\n", q.group, q.topic, q.id, next)

	switch known := svc.Pops.Table.Find(pop.Key{Group: q.group, Topic: q.topic, ID: q.id}); {
	case known == nil:
	case known.Next() < next:
		text = append(text, "x\n"...) // that state is from before Apache's broker ran
	default:
		next = known.Next()
	}

	// Each message is delivered at least once more before it becomes a dead letter. Those from next on come as new ones.
	most := max(svc.Pops.lastDelivery(q.group)-1, 0)
	taken := svc.Clock().UnixMilli() - 1
	due := svc.Pops.Now().UnixMilli()
	for _, offset := range offsets {
		if offset < next {
			text = fmt.Appendf(text, "t %d %d %d - - %d\n", taken, due, min(open[offset], most), offset)
		}
	}
	return text
}

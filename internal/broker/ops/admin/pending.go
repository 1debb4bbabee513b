package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/retire"
)

// Bounds of a count.
const (
	defaultCountTime  = 2 * time.Second
	deletionCountTime = 300 * time.Millisecond // the deletion itself needs the rest of a tool's 3 s
	maxUnknown        = 20
	maxLoggedRows     = 8
)

// mayCount requires Get on the topic of a request, or else on the cluster.
var mayCount = acl.From(func(needs []acl.Need, req *codec.Command) ([]acl.Need, error) {
	right := acl.Cluster(acl.Get)
	if req.GetString("topic") != "" {
		right = acl.Topic("topic", acl.Get)
	}
	return right.Needs(needs, req)
})

// pendingMessages answers GET_PENDING_MESSAGES.
func (svc *Service) pendingMessages(x *rpc.Exchange, h *retire.Query) error {
	if no := svc.lead.NotReady(); no != nil {
		return no
	}
	var list codec.TopicList
	if topic := x.Req.GetString("topic"); topic != "" {
		if _, err := svc.topicOrRefuse(topic); err != nil {
			return err
		}
		list.TopicList = []string{topic}
	} else if len(x.Req.Body) > 0 {
		if err := codec.DecodeBody(x.Req.Body, &list); err != nil {
			return fmt.Errorf("topics: %w", err)
		}
	}

	limit := defaultCountTime
	if h.TimeoutMillis > 0 {
		limit = time.Duration(min(h.TimeoutMillis, retire.MaxTimeout.Milliseconds())) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(svc.Tasks.Context(), limit)
	defer cancel()
	c := svc.newCensus(list.TopicList)
	c.readsBucket = true
	return x.Body(c.take(ctx))
}

// logPending names the messages that the deletion of topics is about to take.
func (svc *Service) logPending(topics []string) {
	if len(topics) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), deletionCountTime)
	defer cancel()
	p := svc.newCensus(topics).take(ctx)
	if p.Summary() == "" {
		return
	}
	log := svc.Log.Warn
	if p.Summary(retire.Untracked) == "" {
		log = svc.Log.Info // no consumer group is known to miss them
	}
	log("deleting pending messages", "topics", topics[:min(len(topics), maxLoggedRows)],
		"messages", p.Summary(), "largest", p.Rows[:min(len(p.Rows), maxLoggedRows)])
}

// add counts n messages.
func (c *census) add(topic, group string, kind retire.Kind, n int64) {
	if n > 0 {
		c.counts[retire.Row{Topic: topic, Group: group, Kind: kind}] += n
	}
}

// unknown records a part that cannot be counted.
func (c *census) unknown(part string, why error) {
	if len(c.result.Unknown) < maxUnknown {
		c.result.Unknown = append(c.result.Unknown, part+": "+why.Error())
	}
}

// finish puts the counts into the result, the largest first.
func (c *census) finish() *retire.Pending {
	p := &c.result
	p.Totals = map[retire.Kind]int64{}
	p.Rows = slices.AppendSeq([]retire.Row{}, maps.Keys(c.counts))
	for i, row := range p.Rows {
		p.Rows[i].Messages = c.counts[row]
		p.Totals[row.Kind] += c.counts[row]
	}
	slices.SortFunc(p.Rows, func(a, b retire.Row) int {
		return cmp.Or(
			cmp.Compare(b.Messages, a.Messages),
			cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Group, b.Group))
	})
	p.Omitted = max(len(p.Rows)-retire.MaxRows, 0)
	p.Rows = p.Rows[:len(p.Rows)-p.Omitted]
	return p
}

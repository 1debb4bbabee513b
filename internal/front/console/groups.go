package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

var groupsPage = &page{
	path:  "/groups",
	nav:   "/groups",
	file:  "groups.html",
	title: "Consumer groups",
	view:  viewGroups,
}

var groupPage = &page{
	path:    "/group",
	nav:     "/groups",
	file:    "group.html",
	title:   "Consumer group",
	view:    viewGroup,
	actions: map[string]action{"reset": resetOffsets, "change": changeGroup},
}

type groupsView struct {
	pager
	Groups []overview.Group
	Causes map[string][]error // of their lags
}

func viewGroups(ctx context.Context, v *visit) (any, error) {
	// A broker that hangs must not block the whole page.
	listing, cancel := context.WithTimeout(ctx, partTime)
	var names []string
	var lags map[string]overview.Lag
	var quotas []quotaRow
	listErr := overview.Each(listing, 3, func(ctx context.Context, i int) (err error) {
		switch i {
		case 0:
			names, err = overview.GroupNames(ctx, v.Admin)
		case 1:
			// The lags only choose the page of a group, so the list can do without them.
			lags, _ = overview.Lags(ctx, v.Admin)
		default:
			quotas = limiting(ctx, v, overview.OwnerGroup, "")
		}
		return err
	})
	cancel()
	if listErr != nil && len(names) == 0 {
		return nil, listErr
	}
	if listErr != nil {
		listErr = say("Some consumer groups may be missing: %s", listErr)
	}

	slices.SortStableFunc(names, func(a, b string) int {
		return worstFirst(lags[a], lags[b])
	})
	d := &groupsView{}
	names, d.pager = part(names, itself, v.form)
	d.Groups = make([]overview.Group, len(names))
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	err := overview.Each(short, len(names), func(ctx context.Context, i int) error {
		d.Groups[i] = overview.AskGroup(ctx, v.Admin, names[i])
		d.Groups[i].Limited = slices.ContainsFunc(quotas, func(q quotaRow) bool { return q.Name == names[i] })
		return nil
	})
	d.Causes = causesOf(ctx, v, d.Groups)
	slices.SortStableFunc(d.Groups, func(a, b overview.Group) int {
		return worstFirst(a.Lag, b.Lag)
	})
	return d, errors.Join(listErr, err)
}

// causesOf returns the causes of the lags of those groups that have one.
func causesOf(ctx context.Context, v *visit, groups []overview.Group) map[string][]error {
	nodes, _ := overview.Nodes(ctx, v.Admin, "") // the rest of the page reports that error
	found := make([][]error, len(groups))
	_ = overview.Each(ctx, len(groups), func(ctx context.Context, i int) error {
		if g := groups[i]; g.Lag.Messages > 0 && g.Error == "" {
			found[i] = lagCauses(ctx, v, nodes, g.Group, g.Count, g.Lag)
		}
		return nil
	})
	byName := map[string][]error{}
	for i, g := range groups {
		byName[g.Group] = found[i]
	}
	return byName
}

// worstFirst orders the groups that fall behind before the others, and then by their lag.
func worstFirst(a, b overview.Lag) int {
	return cmp.Or(
		trueFirst(isLate(a.Oldest), isLate(b.Oldest)),
		cmp.Compare(b.Messages, a.Messages),
	)
}

// derived returns, sorted, the groups that have a topic named prefix + group.
func derived(ctx context.Context, a *client.Admin, prefix string) ([]string, error) {
	topics, err := a.Topics(ctx)
	if err != nil {
		return nil, err
	}
	var groups []string
	for _, t := range topics {
		if g, ok := strings.CutPrefix(t, prefix); ok {
			groups = append(groups, g)
		}
	}
	return groups, nil
}

type groupView struct {
	Name          string
	Members       []overview.Member
	Subscriptions []protocol.SubscriptionData
	Type          string
	Model         string
	Queues        []lagRow
	TPS           float64
	Lag           overview.Lag
	Parent        string // the topic whose lite topics it consumes, if it does
	LiteLags      []codec.LiteLag
	Topics        []string // that can be reset
	Dead          bool     // it has dead letters
	Quotas        []quotaRow
	Charts        []chart
	Causes        []error // of its lag
	Settings      []setting
}

// lagRow is the progress of a group in one queue.
type lagRow struct {
	client.MessageQueue
	protocol.OffsetWrapper
	Lag    overview.Lag
	Member string // address of the member that owns the queue
}

func viewGroup(ctx context.Context, v *visit) (any, error) {
	d := &groupView{Name: v.form.Get("name")}
	cc, err := v.ConsumerConnection(ctx, d.Name)
	// ErrNoRoute means that the group has no retry topic, so it never had a member.
	offline := errors.Is(err, client.ErrNotOnline) || errors.Is(err, client.ErrNoRoute)
	if err != nil && !offline {
		return nil, err
	}

	owner := map[client.MessageQueue]string{}
	if err == nil {
		d.Members = overview.Members(cc.ConnectionSet)
		d.Model = cc.MessageModel
		for _, topic := range slices.Sorted(maps.Keys(cc.SubscriptionTable)) {
			if !strings.HasPrefix(topic, message.RetryPrefix) {
				d.Subscriptions = append(d.Subscriptions, cc.SubscriptionTable[topic])
			}
		}
		// A member that hangs must not block the whole page.
		short, cancel := context.WithTimeout(ctx, partTime)
		owner, _ = overview.Owners(short, v.Admin, d.Name, cc.ConnectionSet)
		cancel()
	}

	_, err = v.Route(ctx, message.DLQPrefix+d.Name)
	d.Dead = err == nil
	h := askHistory(ctx, v, &codec.HistoryHeader{Group: d.Name})
	lag := v.draw("Lag", h.lag, h.end)
	out := v.draw("Out/s", h.out, h.end)
	d.Charts = withoutLast(append(lag, out...))

	// After an error, s still has the offsets of the brokers that answered.
	s, err := v.ConsumeStats(ctx, d.Name, "")
	d.TPS = s.ConsumeTPS
	queues := slices.SortedFunc(maps.Keys(s.OffsetTable), client.MessageQueue.Compare)
	for _, at := range queues {
		row := lagRow{
			MessageQueue:  at,
			OffsetWrapper: s.OffsetTable[at],
			Member:        owner[at],
		}
		row.Lag.Add(row.OffsetWrapper)
		d.Lag.Add(row.OffsetWrapper)
		d.Queues = append(d.Queues, row)
		if row.Mode == codec.ProgressLite {
			d.Parent = at.Topic
		}

		isRetry := strings.HasPrefix(at.Topic, message.RetryPrefix)
		if !isRetry && !slices.Contains(d.Topics, at.Topic) {
			d.Topics = append(d.Topics, at.Topic)
		}
	}

	// This comes late, so that a broker that hangs takes no time from the rest of the page.
	nodes, _ := overview.Nodes(ctx, v.Admin, "") // ConsumeStats has reported that error
	_ = overview.Each(ctx, 3, func(ctx context.Context, i int) error {
		switch i {
		case 0:
			d.Quotas = limiting(ctx, v, overview.OwnerGroup, d.Name)
		case 1:
			d.Causes = lagCauses(ctx, v, nodes, d.Name, len(d.Members), d.Lag)
		default:
			d.Settings = settingsOfGroup(ctx, v, nodes, d.Name)
		}
		return nil
	})
	// No broker has offsets or a retry topic of a group that is new, or that does not exist.
	if errors.Is(err, client.ErrNoRoute) && len(d.Members)+len(d.Queues) == 0 {
		if d.Settings == nil {
			return nil, absent{say("there is no consumer group %s", d.Name)}
		}
		err = nil
	}
	if len(d.Members) > 0 {
		d.Type = overview.TypeOf(cc, d.Lag)
	}
	if d.Parent != "" && err == nil {
		d.LiteLags, err = largestLags(ctx, v, d.Name, d.Parent)
	}
	return d, err
}

// resetOffsets moves a group in all queues of a topic.
func resetOffsets(ctx context.Context, v *visit) (*text, error) {
	group := v.form.Get("group")
	topic := v.form.Get("topic")
	var to time.Time // the zero time means the end
	where := say("the end: the consumer group gets only new messages")
	switch v.form.Get("to") {
	case "end":
	case "begin":
		to = time.UnixMilli(0)
		where = say("the first message")
	case "time":
		at, err := v.parseTime(v.form.Get("time"))
		if err != nil || at.IsZero() {
			return nil, errors.Join(say("nothing is moved: choose a time"), err)
		}
		to = at
		where = say("the messages stored from %s on", at)
	default:
		return nil, say("nothing is moved: choose where to")
	}

	ask := say("Move consumer group %s in topic %s to %s? How many messages it skips is not known.", group, topic, where)
	if skipped, repeated, err := distance(ctx, v, group, topic, to); err == nil {
		ask = say("Move consumer group %s in topic %s to %s? It skips %s messages, and gets %s again.", group, topic, where, skipped, repeated)
	}
	if err := v.confirm(ask); err != nil {
		return nil, err
	}

	moved, err := v.ResetOffsets(ctx, topic, group, to, true)
	if err != nil {
		return nil, say("%s queues were moved, then: %s", len(moved), err)
	}
	return say("consumer group %s was moved in %s queues of topic %s, to %s", group, len(moved), topic, where), nil
}

// distance counts the messages that a group would skip, and those that it would get again, if it were moved to a time.
// The zero time means the end.
func distance(ctx context.Context, v *visit, group, topic string, to time.Time) (skipped, repeated int64, err error) {
	if _, err := v.Queues(ctx, topic); err != nil { // loads the route
		return 0, 0, err
	}
	stats, err := v.ConsumeStats(ctx, group, topic)
	if err != nil {
		return 0, 0, err
	}
	for q, o := range stats.OffsetTable {
		if q.Topic != topic {
			continue
		}
		target := o.BrokerOffset
		if !to.IsZero() {
			if target, err = v.Client().OffsetAt(ctx, q, to); err != nil {
				return 0, 0, err
			}
		}
		skipped += max(target-o.ConsumerOffset, 0)
		repeated += max(o.ConsumerOffset-target, 0)
	}
	return skipped, repeated, nil
}

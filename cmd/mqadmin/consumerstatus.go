package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/base/vfs"
	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// ownedQueue is a queue that is assigned to a member.
type ownedQueue struct {
	client.MessageQueue
	codec.ProcessQueueInfo
}

// topicRate holds the rates of a member in a topic.
type topicRate struct {
	Topic string `json:"topic"`
	codec.ConsumeStatus
}

// memberState is the state of one member of a group.
type memberState struct {
	ClientID      string                      `json:"clientId"`
	Version       string                      `json:"version"`
	Properties    map[string]string           `json:"properties"`
	Subscriptions []protocol.SubscriptionData `json:"subscriptions"`
	Queues        []ownedQueue                `json:"queues"`
	Rates         []topicRate                 `json:"rates"`
	User          map[string]string           `json:"userConsumerInfo,omitempty"`
	Stacks        string                      `json:"jstack,omitempty"`
}

func newMemberState(c protocol.Connection, info *codec.ConsumerRunningInfo) *memberState {
	m := &memberState{
		ClientID:      c.ClientID,
		Version:       codec.VersionName(c.Version),
		Properties:    info.Properties,
		Subscriptions: info.SubscriptionSet,
		Queues:        []ownedQueue{},
		Rates:         []topicRate{},
		User:          info.UserConsumerInfo,
		Stacks:        info.Jstack,
	}
	slices.SortFunc(m.Subscriptions, func(a, b protocol.SubscriptionData) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	for _, q := range sortedQueues(info.MQTable) {
		m.Queues = append(m.Queues, ownedQueue{q, info.MQTable[q]})
	}
	for _, topic := range slices.Sorted(maps.Keys(info.StatusTable)) {
		m.Rates = append(m.Rates, topicRate{topic, info.StatusTable[topic]})
	}
	return m
}

// text follows Java's ConsumerRunningInfo.formatString.
func (m *memberState) text(p *page) {
	p.line("#Consumer Properties#")
	for _, name := range slices.Sorted(maps.Keys(m.Properties)) {
		p.line("%-40s: %s", name, m.Properties[name])
	}

	p.line("\n\n#Consumer Subscription#")
	for i, s := range m.Subscriptions {
		p.line("%03d Topic: %-40s ClassFilter: %-8v SubExpression: %s",
			i+1, s.Topic, s.ClassFilterMode, s.SubString)
	}

	p.line("\n\n#Consumer Offset#")
	offsets := [][]string{{"#Topic", "#Broker Name", "#QID", "#Consumer Offset"}}
	for _, q := range m.Queues {
		offsets = append(offsets, []string{
			q.Topic,
			q.BrokerName,
			strconv.Itoa(int(q.QueueID)),
			strconv.FormatInt(q.CommitOffset, 10),
		})
	}
	p.grid(offsets)

	p.line("\n\n#Consumer MQ Detail#")
	detail := [][]string{{"#Topic", "#Broker Name", "#QID", "#ProcessQueueInfo"}}
	for _, q := range m.Queues {
		info := fmt.Sprintf(
			"cachedMsgCount=%d, cachedMsgSizeInMiB=%d, cachedMsgMinOffset=%d, cachedMsgMaxOffset=%d, "+
				"locked=%v, dropped=%v, lastPull=%s, lastConsume=%s",
			q.CachedMsgCount, q.CachedMsgSizeInMiB, q.CachedMsgMinOffset, q.CachedMsgMaxOffset,
			q.Locked, q.Dropped, stamp(q.LastPullTimestamp), stamp(q.LastConsumeTimestamp))
		detail = append(detail, []string{
			q.Topic,
			q.BrokerName,
			strconv.Itoa(int(q.QueueID)),
			info,
		})
	}
	p.grid(detail)

	p.line("\n\n#Consumer RT&TPS#")
	rates := [][]string{{
		"#Topic",
		"#Pull RT",
		"#Pull TPS",
		"#Consume RT",
		"#ConsumeOK TPS",
		"#ConsumeFailed TPS",
		"#ConsumeFailedMsgsInHour",
	}}
	for _, r := range m.Rates {
		rates = append(rates, []string{
			r.Topic,
			twoDecimals(r.PullRT),
			twoDecimals(r.PullTPS),
			twoDecimals(r.ConsumeRT),
			twoDecimals(r.ConsumeOKTPS),
			twoDecimals(r.ConsumeFailedTPS),
			strconv.FormatInt(r.ConsumeFailedMsgs, 10),
		})
	}
	p.grid(rates)

	if len(m.User) > 0 {
		p.line("\n\n#User Consume Info#")
		for _, name := range slices.Sorted(maps.Keys(m.User)) {
			p.line("%-40s: %s", name, m.User[name])
		}
	}
	if m.Stacks != "" {
		p.line("\n\n#Consumer jstack#\n%s", multiline(m.Stacks))
	}
}

func twoDecimals(x float64) string {
	return strconv.FormatFloat(x, 'f', 2, 64)
}

// groupState is the state of all members of a group, and the conflicts between them.
type groupState struct {
	Members   []*memberState `json:"members"`
	Different []string       `json:"differentSubscriptions"` // members whose subscriptions differ from the first's
	Twice     []string       `json:"queuesHeldTwice"`        // a sentence for each queue that two members own
	Silent    []string       `json:"unanswered,omitempty"`   // members that did not respond, and are not compared

	files map[string]string // the files that save has written, by client id
}

type memberRow struct {
	Index   int    `col:"#Index"`
	Client  string `col:"#ClientId"`
	Version string `col:"#Version"`
	File    string `col:"#ConsumerRunningInfoFile"`
}

func (g *groupState) text(p *page) {
	rows := []memberRow{}
	for i, m := range g.Members {
		rows = append(rows, memberRow{
			Index:   i + 1,
			Client:  m.ClientID,
			Version: m.Version,
			File:    g.files[m.ClientID],
		})
	}
	p.columns(rows)

	// A conflict between some members is certain. That there is none is known only if all have responded.
	p.line("")
	if len(g.Different) == 0 && len(g.Silent) == 0 {
		p.line("Same subscription in the same group of consumer")
	}
	if len(g.Different) > 0 {
		p.line("WARN: Different subscription in the same group of consumer!!! At %s", strings.Join(g.Different, ", "))
	}

	p.line("")
	if len(g.Twice) == 0 && len(g.Silent) == 0 {
		p.line("Rebalance OK")
	}
	for _, q := range g.Twice {
		p.line("WARN: Rebalance: %s", q)
	}
}

// compare fills g.Different and g.Twice. In a broadcasting group every member has every queue, which is no conflict.
func (g *groupState) compare(broadcast bool) {
	g.Different = []string{}
	g.Twice = []string{}
	owner := map[client.MessageQueue]string{}
	for i, m := range g.Members {
		if i > 0 && !sameSubscriptions(m.Subscriptions, g.Members[0].Subscriptions) {
			g.Different = append(g.Different, m.ClientID)
		}
		for _, q := range m.Queues {
			other, taken := owner[q.MessageQueue]
			if taken && !broadcast && !q.Dropped {
				conflict := fmt.Sprintf("%s is held by %s and %s", q.MessageQueue, other, m.ClientID)
				g.Twice = append(g.Twice, conflict)
			}
			owner[q.MessageQueue] = m.ClientID
		}
	}
}

// sameSubscriptions reports whether a and b have the same topics and expressions. Both must be sorted by topic.
func sameSubscriptions(a, b []protocol.SubscriptionData) bool {
	// Only some kinds of client list the retry topic of their group.
	isRetry := func(s protocol.SubscriptionData) bool {
		return strings.HasPrefix(s.Topic, message.RetryPrefix)
	}
	a = slices.DeleteFunc(slices.Clone(a), isRetry)
	b = slices.DeleteFunc(slices.Clone(b), isRetry)
	return slices.EqualFunc(a, b, func(x, y protocol.SubscriptionData) bool {
		return x.Topic == y.Topic && x.SubString == y.SubString
	})
}

func consumerStatus(f *flags) action {
	group := f.need("consumer-group", "g", "`name` of the consumer group")
	id := f.text("client-id", "i", "", "only the member with this client `id`, in full detail")
	addr := f.address("broker-addr", "query through the broker at this `host:port`")
	stacks := f.flag("jstack", "s", "include stack traces")
	return func(ctx context.Context, t *tool) (any, error) {
		cc, err := membersOf(ctx, t, *addr, *group)
		if err != nil {
			return nil, err
		}
		if *id != "" {
			return oneMember(ctx, t, *addr, *group, *id, cc, *stacks)
		}

		out := askMembers(ctx, t, *addr, *group, cc, *stacks)
		if !t.json {
			dir := strconv.FormatInt(time.Now().UnixMilli(), 10)
			err = out.save(dir)
		}
		if len(out.Silent) > 0 {
			err = errors.Join(err, fmt.Errorf("%d of %d members did not respond, and were not compared: "+
				"mqadmin consumerConnection -g %s shows the newest subscription",
				len(out.Silent), len(cc.ConnectionSet), *group))
		}
		return out, err
	}
}

// oneMember returns the state of the member of cc that has the given client id.
func oneMember(
	ctx context.Context,
	t *tool,
	addr, group, id string,
	cc *protocol.ConsumerConnection,
	stacks bool,
) (any, error) {
	i := slices.IndexFunc(cc.ConnectionSet, func(c protocol.Connection) bool {
		return c.ClientID == id
	})
	if i < 0 {
		return nil, fmt.Errorf("member %s of consumer group %s: %w: see mqadmin consumerConnection -g %s",
			id, group, client.ErrNotFound, group)
	}
	return memberOf(ctx, t, addr, group, cc.ConnectionSet[i], stacks)
}

// askMembers queries the members of a group one after the other, and prints a note for each that does not answer.
func askMembers(
	ctx context.Context,
	t *tool,
	addr, group string,
	cc *protocol.ConsumerConnection,
	stacks bool,
) *groupState {
	slices.SortFunc(cc.ConnectionSet, func(a, b protocol.Connection) int {
		return cmp.Compare(a.ClientID, b.ClientID)
	})
	out := &groupState{
		Members: []*memberState{},
		files:   map[string]string{},
	}
	for _, c := range cc.ConnectionSet {
		m, err := memberOf(ctx, t, addr, group, c, stacks)
		if err != nil {
			t.note("member %s does not tell: %v", c.ClientID, err)
			out.Silent = append(out.Silent, c.ClientID)
			continue
		}
		out.Members = append(out.Members, m)
	}
	out.compare(cc.MessageModel == codec.Broadcasting)
	return out
}

// memberOf queries one member for its state, through the broker at addr if that is set.
func memberOf(
	ctx context.Context,
	t *tool,
	addr, group string,
	c protocol.Connection,
	stacks bool,
) (*memberState, error) {
	var info *codec.ConsumerRunningInfo
	var err error
	if addr != "" {
		info, err = diagnose.RunningInfoAt(ctx, t.admin, addr, group, c.ClientID, stacks)
	} else {
		info, err = diagnose.RunningInfo(ctx, t.admin, group, c.ClientID, stacks)
	}
	if err != nil {
		return nil, err
	}
	return newMemberState(c, info), nil
}

// save writes each member's answer into a file of its own, as stock tools do.
func (g *groupState) save(dir string) error {
	for _, m := range g.Members {
		base := strings.ReplaceAll(m.ClientID, string(filepath.Separator), "_")
		name := filepath.Join(dir, base)
		var p page
		m.text(&p)
		if err := os.MkdirAll(dir, vfs.DirMode); err != nil {
			return err
		}
		if err := os.WriteFile(name, []byte(p.String()), vfs.FileMode); err != nil {
			return err
		}
		g.files[m.ClientID] = name
	}
	return nil
}

package overview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Group is the state of one consumer group: a row of consumerProgress.
type Group struct {
	Group   string  `json:"group" col:"#Group"`
	Count   int     `json:"count" col:"#Count"`
	Version string  `json:"version" col:"#Version"` // the oldest of its members
	Type    string  `json:"type" col:"#Type"`
	Model   string  `json:"model" col:"#Model"`
	TPS     float64 `json:"tps" col:"#TPS" fmt:"%.0f"`
	Diff    int64   `json:"diffTotal" col:"#Diff Total"`
	Error   string  `json:"error,omitempty"` // of a broker that did not answer: its part is missing from Diff

	Limited bool `json:"limited,omitempty"` // by its quota; [AskGroup] leaves it to the caller, see [Limiting]

	Lag Lag `json:"-"`
}

// Lag is the sum of the progress of a group in some queues.
type Lag struct {
	Messages int64  // that are not consumed
	InFlight int64  // of those, the ones that members have
	Retrying int64  // of those, the ones that have failed; known only with a Mode
	Oldest   int64  // the store time of the oldest, in ms; 0: there is none, or the broker is one of Apache's
	Mode     string // see [protocol.OffsetWrapper.Mode]; "" if the group pulls all those queues
}

// Add adds the progress in one queue.
func (l *Lag) Add(o protocol.OffsetWrapper) {
	l.Messages += max(o.BrokerOffset-o.ConsumerOffset, 0)
	l.InFlight += max(o.PullOffset-o.ConsumerOffset, 0)
	l.Retrying += o.Retrying
	l.Mode = cmp.Or(l.Mode, o.Mode)
	if o.OldestTimestamp > 0 {
		l.Oldest = min(cmp.Or(l.Oldest, o.OldestTimestamp), o.OldestTimestamp)
	}
}

// Lags returns the lag of every group that has one, with one request to each master. The error names those that do not
// answer.
func Lags(ctx context.Context, a *client.Admin) (map[string]Lag, error) {
	nodes, err := Nodes(ctx, a, "")
	if err != nil {
		return nil, err
	}
	lists := make([]codec.ConsumeStatsList, len(nodes))
	err = Each(ctx, len(nodes), func(ctx context.Context, i int) error {
		if nodes[i].ID != protocol.MasterID {
			return nil
		}
		h := &codec.BrokerLagHeader{BehindOnly: true}
		return Ask(ctx, a, nodes[i].Addr, codec.RequestGetBrokerConsumeStats, h, nil, &lists[i])
	})

	lags := map[string]Lag{}
	for _, list := range lists {
		for _, groups := range list.ConsumeStatsList {
			for group, topics := range groups {
				lag := lags[group]
				for _, s := range topics {
					for _, o := range s.OffsetTable {
						lag.Add(o)
					}
				}
				lags[group] = lag
			}
		}
	}
	return lags, err
}

// TypeOf returns how the members of a group get their messages: PULL, PUSH or POP. A simple consumer of RocketMQ 5
// reports that it pulls, so the progress at the brokers decides first.
func TypeOf(cc *protocol.ConsumerConnection, lag Lag) string {
	viaGRPC := slices.ContainsFunc(cc.ConnectionSet, func(c protocol.Connection) bool {
		return c.Protocol == codec.ClientGRPC
	})
	if lag.Mode != "" || viaGRPC {
		return "POP"
	}
	types := map[string]string{
		codec.ConsumeActively:  "PULL",
		codec.ConsumePassively: "PUSH",
		codec.ConsumePop:       "POP",
	}
	return types[cc.ConsumeType]
}

// GroupNames returns the consumer groups, sorted, without those that brokers have for themselves. The error names brokers
// that do not answer.
func GroupNames(ctx context.Context, a *client.Admin) ([]string, error) {
	topics, err := a.Topics(ctx)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, t := range topics {
		if group, ok := strings.CutPrefix(t, message.RetryPrefix); ok {
			names[group] = true
		}
	}
	nodes, err := Nodes(ctx, a, "")
	if err != nil {
		return slices.Sorted(maps.Keys(names)), err
	}

	// A group that never had a member has no retry topic.
	var mu sync.Mutex
	err = Each(ctx, len(nodes), func(ctx context.Context, i int) error {
		if nodes[i].ID != 0 {
			return nil
		}
		all, err := a.Groups(ctx, nodes[i].Addr)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for group := range all.SubscriptionGroupTable {
			if !IsSystemGroup(group) {
				names[group] = true
			}
		}
		return nil
	})
	return slices.Sorted(maps.Keys(names)), err
}

// systemGroups are those that every broker has (org.apache.rocketmq.common.MixAll).
var systemGroups = []string{
	"DEFAULT_CONSUMER",
	"TOOLS_CONSUMER",
	"SCHEDULE_CONSUMER",
	"FILTERSRV_CONSUMER",
	"__MONITOR_CONSUMER",
	"SELF_TEST_C_GROUP",
	"CID_ONS-HTTP-PROXY",
	"CID_ONSAPI_PERMISSION",
	"CID_ONSAPI_OWNER",
	"CID_ONSAPI_PULL",
}

// IsSystemGroup reports whether brokers have a consumer group for themselves.
func IsSystemGroup(group string) bool {
	return slices.Contains(systemGroups, group) || strings.HasPrefix(group, "CID_RMQ_SYS_")
}

// AskGroup collects the state of a group from the brokers; values that are not available stay empty.
func AskGroup(ctx context.Context, a *client.Admin, group string) Group {
	row := Group{Group: group, Version: "OFFLINE"}
	s, err := a.ConsumeStats(ctx, group, "")
	if err != nil && !errors.Is(err, client.ErrNoRoute) {
		row.Error = err.Error()
	}
	row.TPS = s.ConsumeTPS
	for _, o := range s.OffsetTable {
		row.Lag.Add(o)
	}
	row.Diff = row.Lag.Messages

	// A group without members or without a route is merely offline. Any other error leaves its state unknown.
	cc, err := a.ConsumerConnection(ctx, group)
	if err != nil && !errors.Is(err, client.ErrNotOnline) && !errors.Is(err, client.ErrNoRoute) {
		row.Version = "UNKNOWN"
		row.Error = cmp.Or(row.Error, err.Error())
	}
	if err != nil || len(cc.ConnectionSet) == 0 {
		return row
	}

	oldest := slices.MinFunc(cc.ConnectionSet, func(a, b protocol.Connection) int {
		return cmp.Compare(a.Version, b.Version)
	})
	row.Count = len(cc.ConnectionSet)
	row.Version = codec.VersionName(oldest.Version)
	row.Model = cc.MessageModel
	row.Type = TypeOf(cc, row.Lag)
	return row
}

// Member is one member of a group.
type Member struct {
	ClientID string `json:"clientId" col:"#ClientId"`
	Addr     string `json:"clientAddr" col:"#ClientAddr"`
	Language string `json:"language" col:"#Language"`
	Version  string `json:"version" col:"#Version"`
	Protocol string `json:"protocol,omitempty"` // see [codec.ExtProtocol]
}

// Members are the connections of a group as rows, sorted.
func Members(set []protocol.Connection) []Member {
	rows := []Member{}
	for _, c := range set {
		rows = append(rows, Member{
			ClientID: c.ClientID,
			Addr:     c.ClientAddr,
			Language: c.Language,
			Version:  codec.VersionName(c.Version),
			Protocol: c.Protocol,
		})
	}
	slices.SortFunc(rows, func(a, b Member) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.Addr, b.Addr))
	})
	return rows
}

// Owners maps each queue of a group to the address of the member that owns it. The errors name members that do not
// answer.
func Owners(
	ctx context.Context, a *client.Admin, group string, members []protocol.Connection,
) (map[client.MessageQueue]string, []error) {
	tables := make([]map[client.MessageQueue]codec.ProcessQueueInfo, len(members))
	errs := make([]error, len(members))
	_ = Each(ctx, len(members), func(ctx context.Context, i int) error { // the errors are in errs
		if members[i].Protocol == codec.ClientGRPC {
			return nil // it owns no queue
		}
		info, err := diagnose.RunningInfo(ctx, a, group, members[i].ClientID, false)
		if err != nil {
			errs[i] = fmt.Errorf("member %s of %s does not tell its queues: %w", members[i].ClientID, group, err)
			return nil
		}
		tables[i] = info.MQTable
		return nil
	})

	out := map[client.MessageQueue]string{}
	for i, m := range members {
		ip, _, err := net.SplitHostPort(m.ClientAddr)
		if err != nil {
			ip = m.ClientAddr
		}
		for q := range tables[i] {
			out[q] = ip
		}
	}
	return out, slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

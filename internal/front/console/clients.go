package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"rmq/client"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

var clientsPage = &page{
	path:  "/clients",
	nav:   "/clients",
	file:  "clients.html",
	title: "Clients",
	view:  viewClients,
}

var clientPage = &page{
	path:  "/client",
	nav:   "/clients",
	file:  "client.html",
	title: "Client",
	view:  viewClient,
}

type clientsView struct {
	pager
	Kind    string // producer, consumer, or "" for both
	Clients []clientRow
}

// clientRow is a producer or a consumer, with its connections to all brokers.
type clientRow struct {
	Producer bool
	Group    string
	ID       string
	Addrs    []string
	Language string
	Version  string
	Protocol string // see [codec.ExtProtocol]
}

// IsTopic reports whether Group names a topic. A producer of the gRPC port has no group, and is listed by its topics.
func (r clientRow) IsTopic() bool {
	return r.Producer && r.Protocol == codec.ClientGRPC
}

func viewClients(ctx context.Context, v *visit) (any, error) {
	d := &clientsView{Kind: v.form.Get("kind")}
	var all connections
	var errs []error
	// Producer groups belong to no topic, so no right to a topic covers them.
	if d.Kind == "producer" || d.Kind == "" && v.access.mayCluster("", acl.Get) {
		errs = append(errs, all.producers(ctx, v))
	}
	if d.Kind != "producer" {
		errs = append(errs, all.consumers(ctx, v))
	}

	rows := slices.SortedFunc(maps.Values(all.rows), func(a, b *clientRow) int {
		return cmp.Or(
			cmp.Compare(a.Group, b.Group),
			cmp.Compare(a.ID, b.ID),
		)
	})
	searchText := func(r *clientRow) string {
		return fmt.Sprint(r.Group, " ", r.ID, " ", r.Addrs)
	}
	rows, d.pager = part(rows, searchText, v.form)
	for _, r := range rows {
		slices.Sort(r.Addrs)
		d.Clients = append(d.Clients, *r)
	}
	return d, errors.Join(errs...)
}

// connections merges the answers of many brokers into one row per client. Safe for concurrent use.
type connections struct {
	mu   sync.Mutex
	rows map[clientKey]*clientRow
}

// clientKey identifies a client across brokers, which may see it at different addresses.
type clientKey struct {
	producer  bool
	group, id string
}

// add records one connection of a client. The first connection determines the language and version of the row.
func (c *connections) add(producer bool, group string, conn protocol.Connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rows == nil {
		c.rows = map[clientKey]*clientRow{}
	}
	key := clientKey{producer, group, conn.ClientID}
	r := c.rows[key]
	if r == nil {
		r = &clientRow{
			Producer: producer,
			Group:    group,
			ID:       conn.ClientID,
			Language: conn.Language,
			Version:  codec.VersionName(conn.Version),
			Protocol: conn.Protocol,
		}
		c.rows[key] = r
	}
	if !slices.Contains(r.Addrs, conn.ClientAddr) {
		r.Addrs = append(r.Addrs, conn.ClientAddr)
	}
}

// producers adds the producers that are connected to any broker.
func (c *connections) producers(ctx context.Context, v *visit) error {
	nodes, err := overview.Nodes(ctx, v.Admin, "")
	if err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	return overview.Each(short, len(nodes), func(ctx context.Context, i int) error {
		online, err := diagnose.Producers(ctx, v.Admin, nodes[i].Addr)
		if err != nil {
			return say("broker %s: %s", nodes[i].Addr, err)
		}
		for group, producers := range online.Data {
			// Every client has these producers, even one that only consumes.
			if strings.HasPrefix(group, "_INNER_TRACE_PRODUCER") || group == "CLIENT_INNER_PRODUCER" {
				continue
			}
			for _, p := range producers {
				c.add(true, group, protocol.Connection{
					ClientID:   p.ClientID,
					ClientAddr: p.RemoteIP,
					Language:   p.Language.String(),
					Version:    p.Version,
					Protocol:   p.Protocol,
				})
			}
		}
		return nil
	})
}

// consumers adds the members of every group that has a retry topic.
func (c *connections) consumers(ctx context.Context, v *visit) error {
	groups, err := derived(ctx, v.Admin, message.RetryPrefix)
	if err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	return overview.Each(short, len(groups), func(ctx context.Context, i int) error {
		online, err := v.ConsumerConnection(ctx, groups[i])
		if errors.Is(err, client.ErrNotOnline) {
			return nil
		}
		if err != nil {
			return say("consumer group %s: %s", groups[i], err)
		}
		for _, m := range online.ConnectionSet {
			c.add(false, groups[i], m)
		}
		return nil
	})
}

// clientView is the state that a consumer reports of itself.
type clientView struct {
	Group         string
	ID            string
	Member        overview.Member
	Silent        bool            // it has not reported its state
	Pops          bool            // it owns no queues, and reports no rates
	Lite          *subscribedLite // nil unless it consumes lite topics
	Subscriptions []protocol.SubscriptionData
	Queues        []clientQueue
	Rates         []clientRate
	Properties    [][2]string
	Stacks        string
	WithStacks    bool // the user requested them
}

// clientQueue is a queue that is assigned to the client.
type clientQueue struct {
	client.MessageQueue
	codec.ProcessQueueInfo
}

type clientRate struct {
	Topic string
	codec.ConsumeStatus
}

func viewClient(ctx context.Context, v *visit) (any, error) {
	d := &clientView{
		Group:      v.form.Get("group"),
		ID:         v.form.Get("id"),
		WithStacks: v.form.Get("stacks") != "",
	}
	cc, err := v.ConsumerConnection(ctx, d.Group)
	if err != nil {
		return nil, err
	}
	for _, m := range overview.Members(cc.ConnectionSet) {
		if m.ClientID == d.ID {
			d.Member = m
		}
	}
	d.Pops = d.Member.Protocol == codec.ClientGRPC

	var liteErr error
	if cc.MessageModel == codec.LiteSelective {
		for topic := range cc.SubscriptionTable { // it has one
			d.Lite, liteErr = liteTopicsOf(ctx, v, d.Group, d.ID, topic)
		}
	}

	info, err := diagnose.RunningInfo(ctx, v.Admin, d.Group, d.ID, d.WithStacks)
	switch {
	case err == nil:
		d.fill(info)
		return d, liteErr
	case d.Member.ClientID == "":
		return nil, err
	}
	// The brokers still know its connection.
	d.Silent = true
	return d, errors.Join(say("The client does not report its state: %s", err), liteErr)
}

// fill copies the state that the client has reported.
func (d *clientView) fill(info *codec.ConsumerRunningInfo) {
	d.Subscriptions = info.SubscriptionSet
	d.Stacks = info.Jstack
	slices.SortFunc(d.Subscriptions, func(a, b protocol.SubscriptionData) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	queues := slices.SortedFunc(maps.Keys(info.MQTable), client.MessageQueue.Compare)
	for _, q := range queues {
		d.Queues = append(d.Queues, clientQueue{q, info.MQTable[q]})
	}
	for _, topic := range slices.Sorted(maps.Keys(info.StatusTable)) {
		d.Rates = append(d.Rates, clientRate{topic, info.StatusTable[topic]})
	}
	for _, name := range slices.Sorted(maps.Keys(info.Properties)) {
		secret := strings.Contains(strings.ToLower(name), "secret")
		if !secret {
			d.Properties = append(d.Properties, [2]string{name, info.Properties[name]})
		}
	}
}

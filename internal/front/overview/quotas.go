package overview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"rmq/client"
	"rmq/internal/server/attribute"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// The values of [codec.QuotaUsage.Owner].
const (
	OwnerTopic = "topic"
	OwnerGroup = "group"
	OwnerUser  = "user"
)

// Quota is one quota at one broker.
type Quota struct {
	codec.QuotaUsage
	Broker string `json:"broker"`
	Addr   string `json:"addr"`
}

// ErrNoQuotas reports a broker of Apache, or of a release without quotas.
var ErrNoQuotas = errors.New("it has no quotas")

// QuotaUsageAt returns the quotas that requests to the broker at addr have counted towards, or [ErrNoQuotas].
func QuotaUsageAt(ctx context.Context, a *client.Admin, addr string) (all []codec.QuotaUsage, err error) {
	err = Ask(ctx, a, addr, codec.RequestGetQuotaUsage, nil, nil, &all)
	if rejected, ok := errors.AsType[*protocol.RemoteError](err); ok && rejected.Code == protocol.ResponseRequestCodeNotSupported {
		return nil, ErrNoQuotas
	}
	return all, err
}

// Limiting returns the quotas that have delayed or rejected a request in the last 10 s. It costs one small request to each
// node. The error names those that do not respond.
func Limiting(ctx context.Context, a *client.Admin, nodes []Node) ([]Quota, error) {
	all, err := gatherQuotas(ctx, nodes, func(ctx context.Context, n Node) ([]codec.QuotaUsage, error) {
		return QuotaUsageAt(ctx, a, n.Addr)
	})
	return slices.DeleteFunc(all, func(q Quota) bool { return !q.Limiting }), err
}

// Quotas returns every quota of the masters, and those that slaves and followers have applied. It reads all metadata of
// the masters. The error names the nodes whose part is missing or incomplete.
func Quotas(ctx context.Context, a *client.Admin, nodes []Node) ([]Quota, error) {
	return gatherQuotas(ctx, nodes, func(ctx context.Context, n Node) ([]codec.QuotaUsage, error) {
		all, err := QuotaUsageAt(ctx, a, n.Addr)
		if err != nil || n.ID != protocol.MasterID {
			return all, err
		}

		used := map[[3]string]bool{}
		for _, u := range all {
			used[[3]string{u.Owner, u.Name, u.Action}] = true
		}
		set, err := quotasSetAt(ctx, a, n.Addr)
		for _, u := range set {
			if !used[[3]string{u.Owner, u.Name, u.Action}] {
				all = append(all, u)
			}
		}
		return all, err
	})
}

// gatherQuotas calls at for all nodes at once, and sorts the quotas by owner, name and action.
func gatherQuotas(
	ctx context.Context,
	nodes []Node,
	at func(context.Context, Node) ([]codec.QuotaUsage, error),
) ([]Quota, error) {
	parts := make([][]Quota, len(nodes))
	err := Each(ctx, len(nodes), func(ctx context.Context, i int) error {
		n := nodes[i]
		usage, err := at(ctx, n)
		for _, u := range usage {
			parts[i] = append(parts[i], Quota{u, n.Name, n.Addr})
		}
		if err != nil && !errors.Is(err, ErrNoQuotas) {
			return fmt.Errorf("broker %s: %w", n.Name, err)
		}
		return nil
	})

	all := slices.Concat(parts...)
	slices.SortStableFunc(all, func(x, y Quota) int {
		return cmp.Or(cmp.Compare(x.Owner, y.Owner), cmp.Compare(x.Name, y.Name), cmp.Compare(x.Action, y.Action))
	})
	return all, err
}

// quotasSetAt returns the quotas in the metadata of the broker at addr, without their usage.
func quotasSetAt(ctx context.Context, a *client.Admin, addr string) (all []codec.QuotaUsage, err error) {
	add := func(owner, name string, kind quota.Kind, attributes map[string]string) {
		if r := kind.Rates(attributes); r != (quota.Amount{}) {
			all = append(all, codec.QuotaUsage{Owner: owner, Name: name, Action: kind.Action(), Messages: r.Messages, Bytes: r.Bytes})
		}
	}

	topics, err := a.TopicConfigs(ctx, addr)
	if err != nil {
		return all, err
	}
	for name, c := range topics.TopicConfigTable {
		add(OwnerTopic, name, quota.TopicSend, c.Attributes)
	}

	groups, err := a.Groups(ctx, addr)
	if err != nil {
		return all, err
	}
	for name, c := range groups.SubscriptionGroupTable {
		add(OwnerGroup, name, quota.GroupReceive, c.Attributes)
	}

	var users []codec.UserInfo
	err = Ask(ctx, a, addr, codec.RequestAuthListUser, &codec.ListUsersHeader{}, nil, &users)
	for _, u := range users {
		attributes := attribute.Parse(u.Attributes)
		add(OwnerUser, u.Username, quota.UserSend, attributes)
		add(OwnerUser, u.Username, quota.UserReceive, attributes)
	}
	return all, err
}

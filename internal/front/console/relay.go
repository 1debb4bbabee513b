package console

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"rmq/client"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/holdup"
	"rmq/remoting/protocol"
)

// signerKey is the key of a context whose requests the console signs with the node secret. Its value is the purpose.
type signerKey struct{}

const (
	forLogin = "login"
	forPage  = "page"
)

// unfiltered returns a context whose requests are not limited by the rights of a user. The caller must remove from the
// responses what the login may not see.
func unfiltered(ctx context.Context) context.Context {
	return context.WithValue(ctx, signerKey{}, forPage)
}

// call sends a request on some connection.
type call = func(ctx context.Context, addr string, req *codec.Command) (*codec.Command, error)

// extLogin names a login of the password file in a request, and so in the audit line of the node that serves it.
const extLogin = "consoleLogin"

// Relay gets each administrative request of the client, and chooses who signs it. A user's request goes out as that
// user's, and the broker decides, unless it is one of the [summaries] or for a name server.
func (a *access) Relay(ctx context.Context, addr string, req *codec.Command, asLogin call) (*codec.Command, error) {
	asNode := asLogin
	if a.hasSecret() {
		asNode = a.node.Call
	}
	code := codec.RequestCode(req.Code)
	switch purpose := ctx.Value(signerKey{}); {
	case purpose == forLogin, purpose == forPage && a.user:
		return asNode(ctx, addr, req)
	case code == codec.RequestGetPermit && a.user:
		return asLogin(ctx, addr, req)
	case code == codec.RequestGetPermit: // unsigned, it would be logged as an intrusion
		return asNode(ctx, addr, req)
	case !a.user:
		if a.acting && a.Name != "" {
			req.Add(extLogin, a.Name)
		}
		return asLogin(ctx, addr, req)
	case a.isNameServer(addr):
		return a.toNameServer(ctx, addr, req, asLogin, asNode)
	}

	p, err := a.permitAt(ctx, addr)
	if err != nil {
		return nil, err
	}
	s, ok := summaries[code]
	if !ok || p.Super || !s.isFor(permits{p}, req) {
		return asLogin(ctx, addr, req)
	}
	resp, err := asNode(ctx, addr, req)
	if err == nil && s.extra && answered(resp.Err(), protocol.ResponseNoPermission) {
		resp = codec.NewResponse(req, protocol.ResponseSuccess, "")
		resp.Body = []byte("{}")
	}
	if err != nil || s.filter == nil {
		return resp, err
	}
	return s.filter(permits{p}, resp)
}

// toNameServer sends a user's request to a name server. That has users of its own, or none and trusts the console's
// host, so the rights at the brokers must allow the request first.
func (a *access) toNameServer(
	ctx context.Context,
	addr string,
	req *codec.Command,
	asLogin, asNode call,
) (*codec.Command, error) {
	allowed := false
	send := asNode
	need := "the rights of a super user"
	switch topic := req.GetString("topic"); codec.RequestCode(req.Code) {
	case codec.RequestGetBrokerClusterInfo, codec.RequestGetSystemTopicListFromNS:
		allowed = true
	case codec.RequestGetAllTopicListFromNameServer:
		resp, err := asNode(ctx, addr, req)
		if err != nil {
			return nil, err
		}
		return ownTopics(a.permits, resp)
	case codec.RequestGetRouteInfoByTopic:
		allowed = a.permits.seesTopic(topic)
		need = "a right to Topic:" + topic

	// These two follow the deletion of a topic at its brokers.
	case codec.RequestDeleteTopicInNameServer:
		allowed = a.may(acl.TopicResource, topic, acl.Delete)
		req.Add(extLogin, a.Name)
	case codec.RequestDeleteKVConfig:
		allowed = req.GetString("namespace") == client.OrderNamespace && a.may(acl.TopicResource, req.GetString("key"), acl.Delete)
		req.Add(extLogin, a.Name)

	case codec.RequestWipeWritePermOfBroker, codec.RequestAddWritePermOfBroker:
		for _, v := range a.verdicts {
			allowed = allowed || v.Name == req.GetString("brokerName") && a.mayCluster(v.Cluster, acl.Update)
		}
		send = asLogin
		need = "Update on the cluster"
	case codec.RequestGetNameServerConfig:
		allowed = a.mayCluster("", acl.Get)
		send = asLogin
		need = "Get on the cluster"
	default:
		allowed = a.Super()
		send = asLogin
	}
	if !allowed {
		return codec.NewResponse(req, protocol.ResponseNoPermission, fmt.Sprintf("access denied: user %s needs %s", a.Name, need)), nil
	}
	return send(ctx, addr, req)
}

// summary is a request to a broker for names or figures, never for messages. The console sends it as a node, and keeps
// the part that the user's permit from that broker covers. So a team needs no right to the whole cluster.
type summary struct {
	list   bool   // it is about all topics or groups; any other must name one
	extra  bool   // a page can do without it, as it must without a node secret
	filter filter // nil: the response has nothing about other resources
}

// isFor reports whether the user sees all that a request names.
func (s summary) isFor(p permits, req *codec.Command) bool {
	named := false
	for field, sees := range map[string]func(string) bool{
		"topic":         p.seesTopic,
		"parentTopic":   p.seesTopic,
		"group":         p.seesGroup,
		"consumerGroup": p.seesGroup,
	} {
		if name := req.GetString(field); name != "" {
			named = true
			if !sees(name) {
				return false
			}
		}
	}
	return named || s.list
}

var summaries = map[codec.RequestCode]summary{
	codec.RequestGetHistory:                 {},
	codec.RequestGetTopicConfig:             {},
	codec.RequestGetTopicStatsInfo:          {},
	codec.RequestGetSubscriptionGroupConfig: {},
	codec.RequestGetMessageState:            {},
	codec.RequestQueryTopicConsumeByWho: {filter: editing(func(p permits, b *codec.GroupList) {
		b.GroupList = slices.DeleteFunc(b.GroupList, func(g string) bool { return !p.seesGroup(g) })
	})},
	codec.RequestGetLagCauses: {filter: editing(func(p permits, b *[]holdup.Cause) {
		for i, c := range *b {
			if !p.seesTopic(c.Topic) {
				(*b)[i].Topic = "…"
			}
		}
	})},
	codec.RequestGetConsumeStats: {filter: editing(func(p permits, b *protocol.ConsumeStats) {
		keepKeys(b.OffsetTable, func(q client.MessageQueue) bool { return p.seesTopic(q.Topic) })
	})},
	codec.RequestGetConsumerConnectionList: {filter: editing(func(p permits, b *protocol.ConsumerConnection) {
		keepKeys(b.SubscriptionTable, p.seesTopic)
	})},

	codec.RequestGetSystemTopicListFromBroker: {list: true, extra: true, filter: ownTopics},
	codec.RequestGetAllSubscriptionGroupConfig: {list: true, extra: true, filter: editing(func(p permits, b *protocol.SubscriptionGroupWrapper) {
		keepKeys(b.SubscriptionGroupTable, p.seesGroup)
		keepKeys(b.ForbiddenTable, p.seesGroup)
	})},
	codec.RequestGetBrokerConsumeStats: {list: true, filter: editing(func(p permits, b *codec.ConsumeStatsList) {
		*b = codec.ConsumeStatsList{ConsumeStatsList: b.ConsumeStatsList}
		for _, groups := range b.ConsumeStatsList {
			keepKeys(groups, p.seesGroup)
		}
	})},
	codec.RequestGetQuotaUsage: {list: true, filter: editing(func(p permits, b *[]codec.QuotaUsage) {
		*b = slices.DeleteFunc(*b, func(q codec.QuotaUsage) bool { return !p.seesQuota(q) })
	})},
}

var ownTopics = editing(func(p permits, b *codec.TopicList) {
	b.TopicList = slices.DeleteFunc(b.TopicList, func(t string) bool { return !p.seesTopic(t) })
})

// filter removes from a response what a user may not see.
type filter func(p permits, resp *codec.Command) (*codec.Command, error)

// editing returns a filter for responses whose body is a T.
func editing[T any](edit func(p permits, body *T)) filter {
	return func(p permits, resp *codec.Command) (*codec.Command, error) {
		if resp.Code != int32(protocol.ResponseSuccess) {
			return resp, nil
		}
		var body T
		if err := codec.DecodeBody(resp.Body, &body); err != nil {
			return nil, err
		}
		edit(p, &body)
		resp.Body = codec.EncodeBody(&body)
		return resp, nil
	}
}

func keepKeys[K comparable, V any](m map[K]V, keep func(K) bool) {
	maps.DeleteFunc(m, func(k K, _ V) bool { return !keep(k) })
}

package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

// Admin sends the requests of operators and tools to a cluster
// (org.apache.rocketmq.tools.admin.DefaultMQAdminExt). Safe for concurrent use.
//
// A parameter addr is the address of the broker to call, "host:port". A request whose context has no deadline
// gets 5 s, or 15 s if it walks over all queues of a group. An error comes from the connection, or wraps a
// [*protocol.RemoteError]; see [CodeOf].
type Admin struct {
	c *Client
}

// Admin returns the client's administrative interface.
func (c *Client) Admin() *Admin {
	return &Admin{c}
}

const (
	adminTimeout     = 5 * time.Second
	adminLongTimeout = 15 * time.Second
)

// OrderNamespace is the key-value namespace where name servers keep the order configuration of topics.
const OrderNamespace = "ORDER_TOPIC_CONFIG"

// Client returns the client that a belongs to.
func (a *Admin) Client() *Client { return a.c }

// Invoke sends any request to addr, by its code in docs/reference/requests.md. header is nil, or points to a struct whose
// fields have tags such as `ext:"topic"`. The response is returned whatever its code.
func (a *Admin) Invoke(ctx context.Context, addr string, code int32, header any, body []byte) (*protocol.Response, error) {
	ctx, cancel := boundedBy(ctx, adminTimeout)
	defer cancel()
	resp, err := a.c.invoke(ctx, addr, a.c.newRequest(codec.RequestCode(code), header, body))
	if err != nil {
		return nil, err
	}
	r := &protocol.Response{Code: protocol.ResponseCode(resp.Code), Remark: string(resp.Remark), Fields: map[string]string{}, Body: resp.Body}
	for _, f := range resp.Ext {
		r.Fields[string(f.Key)] = string(f.Value)
	}
	return r, nil
}

// call is like Client.call, with adminTimeout as the default time limit.
func (a *Admin) call(
	ctx context.Context,
	addr string,
	code codec.RequestCode,
	header any,
	body []byte,
) (*codec.Command, error) {
	ctx, cancel := boundedBy(ctx, adminTimeout)
	defer cancel()
	return a.c.call(ctx, addr, code, header, body)
}

// do is like call, for requests whose answer carries no data.
func (a *Admin) do(
	ctx context.Context,
	addr string,
	code codec.RequestCode,
	header any,
	body []byte,
) error {
	_, err := a.call(ctx, addr, code, header, body)
	return err
}

// askServers calls the name servers one after the other until one answers.
func (a *Admin) askServers(
	ctx context.Context,
	code codec.RequestCode,
	header any,
) (*codec.Command, error) {
	return a.c.callNameServer(ctx, code, header, nil)
}

// tellServers sends a request to all name servers at once, because they do not share their data. It returns the
// successful answers by address.
func (a *Admin) tellServers(
	ctx context.Context,
	code codec.RequestCode,
	header any,
	body []byte,
) (map[string]*codec.Command, error) {
	addrs := a.c.servers.addrs
	answers := make([]*codec.Command, len(addrs))
	errs := make([]error, len(addrs))
	round := run.New(ctx, "name servers")
	for i, addr := range addrs {
		round.Go(addr, func(ctx context.Context) error {
			answers[i], errs[i] = a.call(ctx, addr, code, header, body)
			return nil
		})
	}
	_ = round.Wait() // the errors go to errs

	out := map[string]*codec.Command{}
	for i, addr := range addrs {
		if errs[i] == nil {
			out[addr] = answers[i]
		}
	}
	return out, errors.Join(errs...)
}

// NameServers returns the addresses of the name servers.
func (a *Admin) NameServers() []string {
	return slices.Clone(a.c.servers.addrs)
}

// Route returns the brokers and queues of a topic, [ErrNoRoute] if there are none.
func (a *Admin) Route(ctx context.Context, topic string) (*protocol.TopicRouteData, error) {
	route, err := a.c.fetchRoute(ctx, topic)
	if err != nil {
		return nil, err
	}
	for i := range route.BrokerDatas {
		route.BrokerDatas[i].InternalAddrs = nil // only for leader hints
	}
	return route, nil
}

// Queues returns the readable queues of a topic.
func (a *Admin) Queues(ctx context.Context, topic string) ([]MessageQueue, error) {
	if _, err := a.c.refreshRoute(ctx, topic); err != nil {
		return nil, err
	}
	r, err := a.c.route(ctx, topic)
	if err != nil {
		return nil, err
	}
	return slices.Clone(r.consume), nil
}

// Cluster lists clusters and brokers.
func (a *Admin) Cluster(ctx context.Context) (*protocol.ClusterInfo, error) {
	resp, err := a.askServers(ctx, codec.RequestGetBrokerClusterInfo, nil)
	return decode[protocol.ClusterInfo](resp, err)
}

// Masters returns the addresses of a cluster's masters, sorted by broker name, or [ErrNoBroker] if there is none now.
func (a *Admin) Masters(ctx context.Context, cluster string) ([]string, error) {
	return a.brokersOf(ctx, cluster, false)
}

// Brokers returns the addresses of all brokers of a cluster, sorted by broker name and id.
func (a *Admin) Brokers(ctx context.Context, cluster string) ([]string, error) {
	return a.brokersOf(ctx, cluster, true)
}

// brokersOf returns the addresses of a cluster's masters, and with slaves also those of its other nodes.
func (a *Admin) brokersOf(ctx context.Context, cluster string, slaves bool) ([]string, error) {
	info, names, err := a.namesOf(ctx, cluster)
	if err != nil {
		return nil, err
	}

	var out []string
	for _, name := range names {
		addrs := info.BrokerAddrTable[name].BrokerAddrs
		for _, id := range slices.Sorted(maps.Keys(addrs)) {
			if slaves || id == protocol.MasterID {
				out = append(out, addrs[id])
			}
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("cluster %s: %w: none of %s has a master now; try again",
			cluster, ErrNoBroker, strings.Join(names, ", "))
	}
	return out, nil
}

// namesOf returns all brokers, and the sorted names of those in a cluster.
func (a *Admin) namesOf(ctx context.Context, cluster string) (*protocol.ClusterInfo, []string, error) {
	info, err := a.Cluster(ctx)
	if err != nil {
		return nil, nil, err
	}
	names, ok := info.ClusterAddrTable[cluster]
	if !ok {
		clusters := slices.Sorted(maps.Keys(info.ClusterAddrTable))
		return nil, nil, fmt.Errorf("cluster %s: %w: there are %v", cluster, ErrNotFound, clusters)
	}
	return info, slices.Sorted(slices.Values(names)), nil
}

// eachBroker runs f for one address of every broker that has the topic: the master, else a slave.
func (a *Admin) eachBroker(ctx context.Context, topic string, f func(addr, brokerName string) error) error {
	r, err := a.Route(ctx, topic)
	if err != nil {
		return err
	}
	slices.SortFunc(r.BrokerDatas, func(x, y protocol.BrokerData) int {
		return strings.Compare(x.BrokerName, y.BrokerName)
	})
	for _, b := range r.BrokerDatas {
		addr := anyAddr(b.BrokerAddrs)
		if addr == "" {
			continue
		}
		if err := f(addr, b.BrokerName); err != nil {
			return err
		}
	}
	return nil
}

// eachName runs f for one address of every broker that is registered: the master, else a slave.
func (a *Admin) eachName(ctx context.Context, f func(addr, brokerName string) error) error {
	info, err := a.Cluster(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		addr := anyAddr(info.BrokerAddrTable[name].BrokerAddrs)
		if addr == "" {
			continue
		}
		if err := f(addr, name); err != nil {
			return err
		}
	}
	return nil
}

// anyAddr returns the address with the lowest id, which is the master's if there is one.
func anyAddr(addrs map[int64]string) string {
	for _, id := range slices.Sorted(maps.Keys(addrs)) {
		return addrs[id]
	}
	return ""
}

// RuntimeInfo returns the state of a broker as texts by name.
func (a *Admin) RuntimeInfo(ctx context.Context, addr string) (map[string]string, error) {
	resp, err := a.call(ctx, addr, codec.RequestGetBrokerRuntimeInfo, nil, nil)
	t, err := decode[codec.KVTable](resp, err)
	if err != nil {
		return nil, err
	}
	return t.Table, nil
}

// BrokerConfig returns the configuration of a broker.
func (a *Admin) BrokerConfig(ctx context.Context, addr string) (map[string]string, error) {
	resp, err := a.call(ctx, addr, codec.RequestGetBrokerConfig, nil, nil)
	if err != nil {
		return nil, err
	}
	return parseProperties(resp.Body), nil
}

// UpdateBrokerConfig is [Admin.ChangeBrokerConfig] without the remark.
func (a *Admin) UpdateBrokerConfig(ctx context.Context, addr string, changes map[string]string) error {
	_, err := a.ChangeBrokerConfig(ctx, addr, changes)
	return err
}

// ChangeBrokerConfig changes keys of a running broker's configuration. remark has the broker's notices, for instance
// that a change ends with the process, or that a key has no effect.
func (a *Admin) ChangeBrokerConfig(
	ctx context.Context,
	addr string,
	changes map[string]string,
) (remark string, err error) {
	body := formatProperties(changes)
	resp, err := a.call(ctx, addr, codec.RequestUpdateBrokerConfig, nil, body)
	if err != nil {
		return "", err
	}
	return string(resp.Remark), nil
}

// NameServerConfigs returns the configurations of all name servers, by address.
func (a *Admin) NameServerConfigs(ctx context.Context) (map[string]map[string]string, error) {
	answers, err := a.tellServers(ctx, codec.RequestGetNameServerConfig, nil, nil)
	out := map[string]map[string]string{}
	for addr, resp := range answers {
		out[addr] = parseProperties(resp.Body)
	}
	return out, err
}

// UpdateNameServerConfig changes keys of the configuration of every name server.
func (a *Admin) UpdateNameServerConfig(ctx context.Context, changes map[string]string) error {
	body := formatProperties(changes)
	_, err := a.tellServers(ctx, codec.RequestUpdateNameServerConfig, nil, body)
	return err
}

// TransferLeader makes the leader of a group, at addr, hand over to the member peer. An empty peer selects the
// member with the longest log.
func (a *Admin) TransferLeader(ctx context.Context, addr, peer string) error {
	h := &codec.TransferLeaderHeader{Peer: peer}
	return a.do(ctx, addr, codec.RequestTransferLeader, h, nil)
}

// ChangeMember changes the members of a group through its leader at addr. It adds a member without a vote, promotes
// it to a voter once it has caught up, or removes it. peerAddr, the address of the member's log port, is only for
// adding.
func (a *Admin) ChangeMember(ctx context.Context, addr, action, peer, peerAddr string) error {
	h := &codec.ChangeMemberHeader{
		Action: action,
		Peer:   peer,
		Addr:   peerAddr,
	}
	return a.do(ctx, addr, codec.RequestChangeMember, h, nil)
}

// CleanExpiredConsumeQueues has a broker remove queues whose messages are all gone.
func (a *Admin) CleanExpiredConsumeQueues(ctx context.Context, addr string) error {
	return a.do(ctx, addr, codec.RequestCleanExpiredConsumeQueue, nil, nil)
}

// CleanUnusedTopics makes a broker remove the queues of deleted topics.
func (a *Admin) CleanUnusedTopics(ctx context.Context, addr string) error {
	return a.do(ctx, addr, codec.RequestCleanUnusedTopic, nil, nil)
}

// DeleteExpiredCommitLog makes a broker remove its expired segments now.
func (a *Admin) DeleteExpiredCommitLog(ctx context.Context, addr string) error {
	return a.do(ctx, addr, codec.RequestDeleteExpiredCommitLog, nil, nil)
}

// WipeWritePerm makes a broker read-only in the routes of every name server, and returns the number of topics that
// each of them changed. This lasts until the master restarts or another node leads; with Apache's broker, also only until it
// registers a change.
func (a *Admin) WipeWritePerm(ctx context.Context, brokerName string) (map[string]int, error) {
	answers, err := a.setWritePerm(ctx, codec.RequestWipeWritePermOfBroker, &retire.Header{BrokerName: brokerName})
	return topicCounts(answers, "wipeTopicCount"), err
}

// RetireBroker is [Admin.WipeWritePerm] for good: all replicas of an rmq broker store it until [Admin.AddWritePerm].
func (a *Admin) RetireBroker(ctx context.Context, brokerName string) (map[string]int, error) {
	answers, err := a.setWritePerm(ctx, codec.RequestWipeWritePermOfBroker, &retire.Header{BrokerName: brokerName, Retired: true})
	return topicCounts(answers, "wipeTopicCount"), err
}

// AddWritePerm undoes [Admin.WipeWritePerm] and [Admin.RetireBroker].
func (a *Admin) AddWritePerm(ctx context.Context, brokerName string) (map[string]int, error) {
	answers, err := a.setWritePerm(ctx, codec.RequestAddWritePermOfBroker, &retire.Header{BrokerName: brokerName})
	return topicCounts(answers, "addTopicCount"), err
}

// setWritePerm sends a request to the name servers. Apache's and earlier ones do not pass it on, so then it also goes to the master.
func (a *Admin) setWritePerm(ctx context.Context, code codec.RequestCode, h *retire.Header) (map[string]*codec.Command, error) {
	answers, err := a.tellServers(ctx, code, h, nil)
	confirmation := retire.ExtStored
	if h.Retired {
		confirmation = retire.ExtRetired
	}
	passedOn := true
	for _, resp := range answers {
		passedOn = passedOn && resp.GetString(confirmation) == "true"
	}
	if passedOn {
		return answers, err
	}

	info, storeErr := a.Cluster(ctx)
	if storeErr == nil {
		if addr := info.BrokerAddrTable[h.BrokerName].BrokerAddrs[protocol.MasterID]; addr != "" {
			storeErr = a.do(ctx, addr, code, h, nil)
		} else if h.Retired {
			storeErr = fmt.Errorf("its master is %w", ErrNotFound)
		}
	}
	if storeErr != nil && (h.Retired || !hasCode(storeErr, protocol.ResponseRequestCodeNotSupported)) {
		err = errors.Join(err, fmt.Errorf("broker %s has not stored the change, and may undo it: %w", h.BrokerName, storeErr))
	}
	return answers, err
}

// PutKV stores a value at every name server.
func (a *Admin) PutKV(ctx context.Context, namespace, key, value string) error {
	h := &codec.PutKVConfigHeader{
		Namespace: namespace,
		Key:       key,
		Value:     value,
	}
	_, err := a.tellServers(ctx, codec.RequestPutKVConfig, h, nil)
	return err
}

// DeleteKV removes a value at every name server.
func (a *Admin) DeleteKV(ctx context.Context, namespace, key string) error {
	h := &codec.KVConfigHeader{Namespace: namespace, Key: key}
	_, err := a.tellServers(ctx, codec.RequestDeleteKVConfig, h, nil)
	return err
}

// KV reads a value from a name server; [ErrNotFound] if there is none.
func (a *Admin) KV(ctx context.Context, namespace, key string) (string, error) {
	h := &codec.KVConfigHeader{Namespace: namespace, Key: key}
	resp, err := a.askServers(ctx, codec.RequestGetKVConfig, h)
	kv, err := header[codec.GetKVConfigResponse](resp, err)
	if err != nil {
		return "", notFound(err)
	}
	return kv.Value, nil
}

// KVs returns all values of a namespace, [ErrNotFound] if it does not exist.
func (a *Admin) KVs(ctx context.Context, namespace string) (map[string]string, error) {
	h := &codec.GetKVListHeader{Namespace: namespace}
	resp, err := a.askServers(ctx, codec.RequestGetKVListByNamespace, h)
	t, err := decode[codec.KVTable](resp, err)
	if err != nil {
		return nil, notFound(err)
	}
	return t.Table, nil
}

// notFound adds [ErrNotFound] to a refusal whose code means that something does not exist.
func notFound(err error) error {
	missing := hasCode(err,
		protocol.ResponseQueryNotFound,
		protocol.ResponseTopicNotExist,
		protocol.ResponseSubscriptionGroupNotExist,
	)
	if missing {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return err
}

// Scrub has the broker at addr verify all its stored data now, and repair what is corrupt. It does not wait. With
// acceptLoss the broker gives up corrupt records that wait for an unreachable replica, or that its disk cannot read.
func (a *Admin) Scrub(ctx context.Context, addr string, acceptLoss bool) error {
	return a.do(ctx, addr, codec.RequestScrub, &codec.ScrubHeader{AcceptLoss: acceptLoss}, nil)
}

package namesrv

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

const externalPort = "externalListenPort=9877\n"

// dialExternal connects to the external port, through a forwarder at an address.
func (f *fixture) dialExternal(from string) *remoting.Conn {
	here, there := net.Pipe()
	require.NoError(f.t, f.n.server.ServeConn(&labtest.ConnFrom{Conn: there, Host: from}, listenerExternal))
	c, err := f.cl.Attach(here)
	require.NoError(f.t, err)
	return c
}

// registerMember registers a member of the raft group a, with the external address that it returns.
func registerMember(t *testing.T, c *remoting.Conn, id string) (echo string) {
	req := register("a", "inside"+id+":10911", "writeForwarding", "true", "externalAddress", "outside:2091"+id)
	req.Remove("brokerId")
	req.Add("brokerId", id)
	resp := call(t, c, req)
	require.NoError(t, resp.Err())
	return resp.GetString("externalAddress")
}

// Proves that each response with an address has the external one on the external port, ways included, and differs in
// nothing else from that of the main port.
func TestExternalAddresses(t *testing.T) {
	f := newFixture(t, externalPort, nil)
	for _, id := range []string{"0", "1", "2"} {
		require.Equal(t, "outside:2091"+id, registerMember(t, f.dial(), id))
	}
	translated := strings.NewReplacer("inside0:10911", "outside:20910", "inside1:10911", "outside:20911", "inside2:10911", "outside:20912")
	for _, c := range []struct {
		req *codec.Command
		has string
	}{
		{request(codec.RequestGetRouteInfoByTopic, "", "topic", "A"), `{"0":"inside2:10911"},"brokerName":"~2~a"`},
		{request(codec.RequestGetBrokerClusterInfo, ""), "inside2"},
		{request(codec.RequestGetBrokerMemberGroup, "", "clusterName", "c", "brokerName", "a"), "inside2"},
		{request(codec.RequestGetSystemTopicListFromNS, ""), "inside0"},
	} {
		// The external port comes first: a translation must not change the tables.
		outside := string(call(t, f.dialExternal("192.0.2.7"), c.req).Body)
		inside := string(call(t, f.dial(), c.req).Body)
		require.Contains(t, inside, c.has)
		require.Equal(t, translated.Replace(inside), outside)
	}

	const internal = `"internalAddrs":{"0":"inside0:10911","1":"inside1:10911","2":"inside2:10911"}`
	for _, code := range []codec.RequestCode{codec.RequestGetRouteInfoByTopic, codec.RequestGetBrokerClusterInfo} {
		req := request(code, "", "topic", "A", "internalAddrs", "true")
		require.Contains(t, string(call(t, f.dialExternal("192.0.2.7"), req).Body), internal)
		require.NotContains(t, string(call(t, f.dial(), req).Body), "internalAddrs")
	}

	require.Empty(t, registerMember(t, newFixture(t, "", nil).dial(), "0"), "no echo without the port")
}

// Proves that a broker without an external address stays in routes with its internal one, is logged once and counted,
// and that the address follows each registration.
func TestBrokerWithoutExternalAddress(t *testing.T) {
	f := newFixture(t, externalPort, nil)
	var log labtest.Text
	f.n.routes.log = slog.New(slog.NewTextHandler(&log, nil))
	registry := prometheus.NewRegistry()
	registry.MustRegister(f.n)
	counted := func() float64 {
		families, err := registry.Gather()
		require.NoError(t, err)
		for _, family := range families {
			if family.GetName() == "rocketmq_namesrv_brokers_without_external_address" {
				return family.GetMetric()[0].GetGauge().GetValue()
			}
		}
		return -1
	}

	brokers := f.dial()
	outside := f.dialExternal("192.0.2.7")
	for _, step := range []struct {
		external, want  string
		count, warnings int
	}{
		{"", "inside:10911", 1, 1},
		{"", "inside:10911", 1, 1},
		{"outside:1", "outside:1", 0, 1},
		{"outside:2", "outside:2", 0, 1},
		{"", "inside:10911", 1, 2},
	} {
		call(t, brokers, register("a", "inside:10911", "externalAddress", step.external))
		route := call(t, outside, request(codec.RequestGetRouteInfoByTopic, "", "topic", "A"))
		require.Contains(t, string(route.Body), step.want)
		require.EqualValues(t, step.count, counted())
		require.Equal(t, step.warnings, strings.Count(log.String(), "broker has no external address"))
	}

	call(t, brokers, register("b", "b:10911", "externalAddress", "outside:1"))
	require.NotContains(t, log.String(), "same external address")
	call(t, brokers, register("c", "c:10911", "externalAddress", "outside:1"))
	require.Contains(t, log.String(), "same external address")
}

// Proves that a route which was built just before its broker left is still translated, and that the next scan frees the
// address.
func TestExternalAddressOutlastsItsBroker(t *testing.T) {
	m := NewRouteInfoManager(slog.New(slog.DiscardHandler), time.Now)
	m.servesExternal = true
	_, err := m.Register(&Registration{Name: "a", Addr: "inside", External: "outside", Topics: &protocol.TopicConfigWrapper{}})
	require.NoError(t, err)
	b := m.ClusterInfo().BrokerAddrTable["a"]
	m.unregister(brokerKey{"a", "inside"}, false)
	m.translate(&b, false)
	require.Equal(t, "outside", b.BrokerAddrs[0])
	m.Expire()
	require.Empty(t, m.external)
}

// Proves that the external port answers the queries of a fixed list and rejects every other request: from loopback, from a
// broker's host, from anonymousAdminFrom, and with the node secret.
func TestExternalPortChangesNothing(t *testing.T) {
	queries := strings.Fields(`GET_NONCE GET_BROKER_MEMBER_GROUP GET_ROUTEINFO_BY_TOPIC GET_BROKER_CLUSTER_INFO
		GET_ALL_TOPIC_LIST_FROM_NAMESERVER GET_TOPICS_BY_CLUSTER GET_SYSTEM_TOPIC_LIST_FROM_NS GET_UNIT_TOPIC_LIST
		GET_HAS_UNIT_SUB_TOPIC_LIST GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST AUTH_GET_USER AUTH_LIST_USER AUTH_GET_ACL AUTH_LIST_ACL CHECK_ACL
		GET_KV_CONFIG GET_KVLIST_BY_NAMESPACE GET_NAMESRV_CONFIG GET_HEALTH`)
	node := acl.NewSigner(auth.Credentials{AccessKey: "node", SecretKey: "secret"})
	for _, keys := range []string{"", "anonymousAdminFrom=*", `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"secret"}`} {
		f := newFixture(t, externalPort+keys, nil)
		registration := register("a", "10.0.0.1:10911")
		node.Sign(registration)
		require.NoError(t, call(t, f.dial(), registration).Err())
		for _, from := range []string{"127.0.0.1", "10.0.0.1"} {
			c := f.dialExternal(from)
			var answered []string
			for _, code := range SupportedCodes() {
				req := request(code, "", "topic", "A")
				node.Sign(req)
				if resp := call(t, c, req); resp.Code == int32(protocol.ResponseNoPermission) {
					require.Contains(t, string(resp.Remark), "to the listenPort")
				} else {
					answered = append(answered, code.String())
				}
			}
			require.ElementsMatch(t, queries, answered, "from %s with %q", from, keys)
		}
	}
}

// Proves that the external port requires users where the main port does, and that a policy for the forwarder's address
// gives its clients nothing.
func TestExternalPortHidesAddresses(t *testing.T) {
	f := newFixture(t, externalPort+`innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"secret"}
authenticationEnabled=true
authorizationEnabled=true`, nil)
	signed := func(name string, req *codec.Command) *codec.Command {
		acl.NewSigner(auth.Credentials{AccessKey: name, SecretKey: "secret"}).Sign(req)
		return req
	}
	for _, req := range []*codec.Command{
		register("a", "a0"),
		request(codec.RequestAuthCreateUser, `{"password":"secret","userType":"Normal"}`, "username", "shop"),
		request(codec.RequestAuthCreateACL, `{"policies":[{"entries":[
			{"resource":"Topic:A","actions":["Pub"],"decision":"Allow","sourceIps":["10.0.0.0/8"]},
			{"resource":"Topic:B","actions":["Pub"],"decision":"Allow"}]}]}`, "subject", "User:shop"),
	} {
		require.NoError(t, call(t, f.dial(), signed("node", req)).Err())
	}
	route := func(topic string) *codec.Command {
		return request(codec.RequestGetRouteInfoByTopic, "", "topic", topic)
	}
	outside := f.dialExternal("10.0.0.9")
	require.NoError(t, call(t, f.dialFrom("10.0.0.9"), signed("shop", route("A"))).Err())
	require.ErrorContains(t, call(t, outside, signed("shop", route("A"))).Err(), "may be a forwarder's")
	require.NoError(t, call(t, outside, signed("shop", route("B"))).Err())
	require.ErrorContains(t, call(t, outside, route("B")).Err(), "not signed")
}

// Proves that the external port cannot be one of the others.
func TestExternalPortIsTaken(t *testing.T) {
	for _, text := range []string{"externalListenPort=9876", "externalListenPort=9883"} {
		_, _, err := load(text)
		require.ErrorContains(t, err, "are taken: use another port")
	}
}

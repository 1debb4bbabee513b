package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/register"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// fakeNamesrv takes registrations and remembers what it was told.
type fakeNamesrv struct {
	tb   testing.TB
	addr string

	mu      sync.Mutex
	server  *remoting.Server
	topics  map[string]*protocol.TopicConfig
	header  codec.RegisterBrokerHeader
	version protocol.DataVersion
	full    int // registrations with more than one topic
	gone    bool
	beats   int
	orders  string
	others  map[int64]string // that have the name broker-a
	master  codec.RegisterBrokerResponse
}

func (n *fakeNamesrv) Opened(*remoting.Conn)        {}
func (n *fakeNamesrv) Drained(*remoting.Conn)       {}
func (n *fakeNamesrv) Closed(*remoting.Conn, error) {}
func (n *fakeNamesrv) Serve(c *remoting.Conn, req *codec.Command) {
	n.mu.Lock()
	defer n.mu.Unlock()
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	switch codec.RequestCode(req.Code) {
	case codec.RequestRegisterBroker:
		if err := codec.DecodeExt(req, &n.header); err != nil || n.header.BodyCRC32 != codec.BodyCRC(req.Body) {
			resp = codec.NewResponse(req, protocol.ResponseSystemError, "crc32 not match")
			break
		}
		body, err := codec.DecodeRegisterBroker(req.Body, req.Version, n.header.Compressed)
		if err != nil {
			resp = codec.NewResponse(req, protocol.ResponseSystemError, err.Error())
			break
		}
		n.version = body.TopicConfigSerializeWrapper.DataVersion
		if len(body.TopicConfigSerializeWrapper.TopicConfigTable) > 1 {
			n.full++
		}
		maps.Copy(n.topics, body.TopicConfigSerializeWrapper.TopicConfigTable)
		resp.Body = []byte(n.orders)
		codec.EncodeExt(resp, &n.master)
	case codec.RequestGetBrokerClusterInfo:
		resp.Body = codec.EncodeBody(protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{"broker-a": {BrokerName: "broker-a", BrokerAddrs: n.others}}})
	case codec.RequestBrokerHeartbeat:
		n.beats++
	case codec.RequestUnregisterBroker:
		n.gone = true
	}
	c.Reply(req, resp)
}

// startNamesrv listens on addr, "" for a free one, and knows nothing.
func startNamesrv(tb testing.TB, addr string) *fakeNamesrv {
	tb.Helper()
	n := &fakeNamesrv{tb: tb, topics: map[string]*protocol.TopicConfig{}}
	n.start(addr)
	tb.Cleanup(n.stop)
	return n
}

func (n *fakeNamesrv) start(addr string) {
	n.tb.Helper()
	if addr == "" {
		addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(ports(n.tb))) // which it may leave for a while
	}
	server, err := remoting.NewServer(context.Background(), remoting.ServerOptions{Handler: n})
	require.NoError(n.tb, err)
	at, err := server.Listen("namesrv", addr)
	require.NoError(n.tb, err)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.server, n.addr, n.full = server, at.String(), 0
	clear(n.topics)
}

func (n *fakeNamesrv) stop() {
	n.mu.Lock()
	server := n.server
	n.server = nil
	n.mu.Unlock()
	if server != nil {
		require.NoError(n.tb, server.Close())
	}
}

func (n *fakeNamesrv) knows(topic string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.topics[topic] != nil
}

// name makes client the address of the master that it tells; its replication port is another than any that is there.
func (n *fakeNamesrv) name(client string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.master = codec.RegisterBrokerResponse{HAServerAddr: "127.0.0.1:1", MasterAddr: client}
}

func (n *fakeNamesrv) await(topic string) {
	n.tb.Helper()
	require.Eventually(n.tb, func() bool { return n.knows(topic) }, eventually, time.Millisecond, topic)
}

// A master whose name another one has, which answers, does not take its place: it says so, and registers once
// the other one is gone. One that does not answer is gone already.
func TestRivalMaster(t *testing.T) {
	t.Parallel()
	other := startNamesrv(t, "") // whatever answers
	ns := startNamesrv(t, "")
	ns.others = map[int64]string{0: other.addr, 1: "127.0.0.1:1"}
	var said labtest.Text
	b, err := New(Options{Settings: settings(t, t.TempDir(), "namesrvAddr="+ns.addr), Logger: slog.New(slog.NewTextHandler(&said, nil))})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	require.Eventually(t, func() bool { _, all := b.NameServers(); return all == 1 }, eventually, time.Millisecond)
	require.Eventually(t, func() bool { return strings.Contains(said.String(), "another master has this one's name") }, eventually, time.Millisecond)
	require.False(t, ns.knows("TBW102"))
	other.stop()
	ns.await("TBW102")
	require.NoError(t, b.Shutdown(t.Context()))
	require.Contains(t, said.String(), "brokerName=broker-a this="+b.env.Advertised()+" other="+other.addr)
}

// All name servers hear of the broker at its start, of a new topic before its first message is answered,
// of everything again when they come back empty, and that the broker goes.
func TestRegister(t *testing.T) {
	first, second := startNamesrv(t, ""), startNamesrv(t, "")
	first.orders = `{"table":{"T":"broker-a:4"}}`
	b, err := New(Options{Settings: settings(t, t.TempDir(), "namesrvAddr="+first.addr+";"+second.addr, "haListenPort=12345")})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	first.await("TBW102")
	second.await("SELF_TEST_TOPIC")
	require.Eventually(t, func() bool { known, all := b.NameServers(); return known == 2 && all == 2 }, eventually, time.Millisecond)
	first.mu.Lock()
	header := first.header
	first.mu.Unlock()
	require.Equal(t, codec.RegisterBrokerHeader{
		BrokerName: "broker-a", BrokerAddr: b.env.Advertised(), ClusterName: "DefaultCluster", HAServerAddr: "127.0.0.1:12345",
		BodyCRC32: header.BodyCRC32, EnableActingMaster: new(bool),
	}, header)

	fulls := func() int {
		second.mu.Lock()
		defer second.mu.Unlock()
		return second.full
	}
	before := fulls()
	p := connect(t, b)
	p.send("T", 0, "x")
	require.True(t, first.knows("T"))
	require.True(t, second.knows("T"))
	// The role may have been told meanwhile, once.
	require.LessOrEqual(t, fulls(), before+1, "only the new topic is told")

	second.stop()
	require.Eventually(t, func() bool { known, _ := b.NameServers(); return known == 1 }, eventually, time.Millisecond)
	p.send("whileAway", 0, "x")
	second.start(second.addr)
	second.await("T")
	second.await("whileAway")

	require.NoError(t, stopBroker(b))
	for _, n := range []*fakeNamesrv{first, second} {
		n.mu.Lock()
		gone := n.gone
		n.mu.Unlock()
		require.True(t, gone)
	}
}

// Proves that name servers whose order tables differ leave the broker's topics alone once each has been heard, and that
// topics which were made ordered here, or by a heartbeat, stay so.
func TestOrderTablesDiffer(t *testing.T) {
	first, second := startNamesrv(t, ""), startNamesrv(t, "")
	first.orders, second.orders = `{"table":{"T":"broker-a:4","V":"broker-a:4"}}`, `{"table":{"V":"broker-a:4"}}`
	b, p := startSmall(t, "namesrvAddr="+first.addr+";"+second.addr, "registerNameServerPeriod=10000")
	for _, topic := range []string{"T", "V", "W"} {
		p.ask(topicRequest(topic, "order", strconv.FormatBool(topic == "W")), nil)
	}
	ordered := func() bool {
		return b.meta.Topics.Get("T").Order && b.meta.Topics.Get("V").Order && b.meta.Topics.Get("W").Order
	}
	require.Eventually(t, ordered, eventually, time.Millisecond)
	p.beat("c", "G", "W")
	require.True(t, b.meta.Topics.Get("%RETRY%G").Order)
	for range 3 { // every answer is applied again
		for table := range strings.SplitSeq(first.orders+" "+second.orders, " ") {
			var kv codec.KVTable
			require.NoError(t, codec.DecodeBody([]byte(table), &kv))
			before := b.meta.Topics.DataVersion()
			b.meta.ApplyOrder(kv.Table)
			p.beat("c", "G", "W")
			require.Equal(t, before, b.meta.Topics.DataVersion())
		}
	}
	require.True(t, ordered() && b.meta.Topics.Get("%RETRY%G").Order)
}

// Proves that a broker whose topics do not fit into a frame is registered with all of them, after a restart too.
func TestRegisterManyTopics(t *testing.T) {
	labtest.NoRace(t, "its calls would time out")
	labtest.Long(t)
	n := startNamesrv(t, "")
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "namesrvAddr="+n.addr)})
	n.await("TBW102")
	name := func(i int) string { return fmt.Sprintf("%s-%d", strings.Repeat("long", 28), i) }
	all := map[string]*protocol.TopicConfig{}
	for i := range 60_000 {
		all[name(i)] = protocol.NewTopicConfig(name(i), 4)
	}
	b.meta.Topics.Mu.Lock()
	b.meta.Topics.PutAll(all)
	b.meta.Topics.Mu.Unlock()
	b.register.Registrar.Reregister()
	n.await(name(0))
	n.await(name(59_999))
	require.Empty(t, b.Ready())
}

// A name that stands for several addresses stands for several name servers; what it stands for is asked
// again when one is lost. What the broker may not do is taken from what it registers.
func TestRegisterNames(t *testing.T) {
	n := startNamesrv(t, "")
	host, port, err := net.SplitHostPort(n.addr)
	require.NoError(t, err)
	b, err := New(Options{Settings: settings(t, t.TempDir(), "brokerPermission=4")})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	defer func() { require.NoError(t, stopBroker(b)) }()
	var mu sync.Mutex
	answers := [][]string{nil, {"127.0.0.9", host}, {host}}
	named := func() *conf.Config {
		c := *b.env.Conf()
		c.NamesrvAddr = []string{"names.test:" + port}
		return &c
	}
	r := &register.Registrar{Conf: named, Identity: b.register.Identity, Topics: b.meta.Topics, Log: b.env.Log, Lookup: func(context.Context, string) ([]string, error) {
		mu.Lock()
		defer mu.Unlock()
		a := answers[0]
		if len(answers) > 1 {
			answers = answers[1:]
		}
		if a == nil {
			return nil, fmt.Errorf("no such host")
		}
		return a, nil
	}}
	require.NoError(t, r.Start(t.Context()))
	defer func() { require.NoError(t, r.Stop(context.Background())) }()
	r.Lost <- struct{}{}
	n.await("SELF_TEST_TOPIC")
	require.Eventually(t, func() bool { known, all := r.Registered(); return known == 1 && all == 1 }, eventually, time.Millisecond)
	n.mu.Lock()
	perm := n.topics["SELF_TEST_TOPIC"].Perm
	n.mu.Unlock()
	require.EqualValues(t, protocol.PermRead, perm)
}

// A name server is missing while its name has no address, so the broker is not ready.
func TestUnresolvedNameServerIsMissing(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	keys := *b.env.Conf()
	keys.NamesrvAddr = []string{"names.test:9876"}
	unknown := errors.New("no such host")
	r := &register.Registrar{
		Conf:   func() *conf.Config { return &keys },
		Log:    b.env.Log,
		Lookup: func(context.Context, string) ([]string, error) { return nil, unknown },
	}
	missing := func() int { known, all := r.Registered(); return all - known }
	require.Equal(t, 1, missing(), "before the first look-up")

	require.NoError(t, r.Start(t.Context()))
	defer func() { require.NoError(t, r.Stop(context.Background())) }()
	require.Eventually(t, func() bool { return errors.Is(r.Failure(), unknown) }, eventually, time.Millisecond)
	require.Equal(t, 1, missing(), "after a failed look-up")
}

// A topic that is created before the first registration has begun is registered before its first message is answered.
func TestTopicCreatedAtStart(t *testing.T) {
	n := startNamesrv(t, "")
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	keys := *b.env.Conf()
	keys.NamesrvAddr = []string{n.addr}
	r := &register.Registrar{Conf: func() *conf.Config { return &keys }, Identity: b.register.Identity, Topics: b.meta.Topics, Log: b.env.Log}
	began := time.Now()
	require.NoError(t, r.Start(t.Context()))
	defer func() { require.NoError(t, r.Stop(context.Background())) }()
	r.Changed(t.Context(), nil)
	require.True(t, n.knows("TBW102") || time.Since(began) >= env.RegisterWait, "Changed has not waited")
}

// versions is a name server that is asked for the version of topics.
type versions struct {
	fakeNamesrv
	changed chan string // what it answers next, "" for nothing
}

// Serve implements remoting.Handler.
func (v *versions) Serve(c *remoting.Conn, req *codec.Command) {
	if codec.RequestCode(req.Code) != codec.RequestQueryDataVersion {
		return
	}
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	if changed := <-v.changed; changed != "" {
		resp.Add("changed", changed)
		c.Reply(req, resp)
	}
}

// Unless it is to register always, a broker asks whether its topics are known. A name server that does not
// answer in time is told them.
func TestQueryDataVersion(t *testing.T) {
	v := &versions{changed: make(chan string, 3)}
	server, err := remoting.NewServer(t.Context(), remoting.ServerOptions{Handler: v})
	require.NoError(t, err)
	at, err := server.Listen("namesrv", "127.0.0.1:0")
	require.NoError(t, err)
	for changed, patience := range map[string]string{"false": "60000", "true": "60000", "": "50"} {
		b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "forceRegister=false", "registerBrokerTimeoutMills="+patience)})
		require.False(t, b.env.Conf().ForceRegister)
		conn := dial(t, b, int(netip.MustParseAddrPort(at.String()).Port()), nil).conn
		v.changed <- changed
		require.Equal(t, changed != "false", b.register.Registrar.Outdated(t.Context(), conn), changed)
	}
	require.NoError(t, server.Close())
}

// A client that says nothing for long is let go.
func TestIdleClient(t *testing.T) {
	t.Parallel()
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir(), "serverChannelMaxIdleTimeSeconds=1")}))
	p.send("T", 0, "x")
	select {
	case <-p.conn.Done():
	case <-time.After(eventually):
		t.Fatal("the connection is still open")
	}
}

// Proves that a name server which is added to the configuration of a running broker knows it, and that one which is taken out forgets it.
func TestNameServerAddedAndRemoved(t *testing.T) {
	first, second := startNamesrv(t, ""), startNamesrv(t, "")
	dir, port := t.TempDir(), "listenPort="+strconv.Itoa(ports(t))
	b, err := New(Options{Settings: settings(t, dir, port, "namesrvAddr="+first.addr)})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	defer func() { require.NoError(t, stopBroker(b)) }()
	first.await("SELF_TEST_TOPIC")
	require.NoError(t, b.Reload(settings(t, dir, port, "namesrvAddr="+first.addr+";"+second.addr)))
	second.await("SELF_TEST_TOPIC")
	require.NoError(t, b.Reload(settings(t, dir, port, "namesrvAddr="+second.addr)))
	require.Eventually(t, func() bool { known, all := b.NameServers(); return known == 1 && all == 1 }, eventually, time.Millisecond)
}

// Proves that a member leaves the routes while its log is foreign, and returns afterwards.
func TestForeignMemberLeavesRoutes(t *testing.T) {
	t.Parallel()
	ns := startNamesrv(t, "")
	b := startBroker(t, Options{Settings: settings(t, t.TempDir())})
	keys := *b.env.Conf()
	keys.NamesrvAddr = []string{ns.addr}
	var foreign atomic.Bool
	r := &register.Registrar{Conf: func() *conf.Config { return &keys }, Identity: b.register.Identity, Topics: b.meta.Topics, Log: b.env.Log}
	r.Foreign = foreign.Load
	require.NoError(t, r.Start(t.Context()))
	defer func() { require.NoError(t, r.Stop(t.Context())) }()
	for _, want := range []int{1, 0, 1} {
		foreign.Store(want == 0)
		require.Eventually(t, func() bool {
			known, _ := r.Registered()
			return known == want
		}, time.Minute, time.Millisecond)
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	require.True(t, ns.gone)
}

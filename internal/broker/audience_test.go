package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/conf"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

const (
	publicHost = "203.0.113.7"
	// unpublished restores the default, which the bindAddress of these tests would replace.
	unpublished = "anonymousClientsFrom=private"
)

// Proves that a broker without users answers no request of a public address, names the key, and applies it to open connections.
func TestPublicAddressIsRejected(t *testing.T) {
	b, at := startSmall(t, unpublished)
	at.send("T", 0, "secret")
	far := connectFrom(t, b, publicHost)
	answered, _ := SupportedCodes()
	for _, code := range answered {
		if code != codec.RequestGetNonce {
			require.Contains(t, far.refused(request(code), protocol.ResponseNoPermission), "anonymousClientsFrom="+publicHost, code)
		}
	}
	connectFrom(t, b, "172.17.0.1").send("T", 0, "from Docker's gateway")

	at.ask(withBody(request(codec.RequestUpdateBrokerConfig), "anonymousClientsFrom=203.0.113.0/24"), nil)
	far.send("T", 0, "admitted")
	connectFrom(t, b, "10.0.0.2").send("T", 0, "still private")
	far.refused(withBody(request(codec.RequestUpdateBrokerConfig), "anonymousClientsFrom=*"), protocol.ResponseNoPermission)
	at.ask(withBody(request(codec.RequestUpdateBrokerConfig), "anonymousClientsFrom=local"), nil)
	for _, p := range []*peer{far, connectFrom(t, b, "10.0.0.2")} {
		p.refused(request(codec.RequestGetMaxOffset, "topic", "T", "queueId", "0"), protocol.ResponseNoPermission)
	}
}

// Proves which keys admit a public address.
func TestKeysThatAdmit(t *testing.T) {
	const group = "enableDLegerCommitLog=true\ndLegerGroup=g\ndLegerSelfId=n0\ndLegerPeers=n0-10.0.0.1:1;n1-"
	for text, want := range map[string]bool{
		"":                          false,
		"brokerIP1=192.168.0.10":    false,
		"brokerIP1=localhost":       false,
		"namesrvAddr=203.0.113.8:1": false,
		group + "203.0.113.8:1":     false,
		"bindAddress=0.0.0.0\nanonymousClientsFrom=private": false,

		"bindAddress=0.0.0.0":                  true,
		"brokerIP1=198.51.100.1":               true,
		"externalAddress=mq.example:20911":     true,
		"namesrvAddr=" + publicHost + ":9876":  true,
		"haMasterAddress=" + publicHost + ":1": true,
		"haStockPeers=203.0.113.0/24":          true,
		"anonymousAdminFrom=" + publicHost:     true,
		"anonymousClientsFrom=*":               true,
		group + publicHost + ":1":              true,
	} {
		s, _, err := conf.LoadConfig(conf.LoadOptions{File: "b.conf", Text: []byte("storePathRootDir=/s\n" + text), Getenv: func(string) string { return "" }})
		require.NoError(t, err, text)
		require.Equal(t, want, s.Get().Audience().Admits(netip.MustParseAddr(publicHost)), text)
	}
}

// Proves that users decide once they are required.
func TestUsersAdmitPublicAddress(t *testing.T) {
	b, _ := startSmall(t, unpublished, "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"p"}`)
	require.NoError(t, b.Admit(netip.MustParseAddr(publicHost)))
	far := connectFrom(t, b, publicHost)
	require.NotContains(t, far.refused(request(codec.RequestGetBrokerConfig), protocol.ResponseNoPermission), "anonymousClientsFrom")
}

// Proves that a public host copies the log only if it is admitted or has the node secret, and that it is told the key.
func TestPublicSlave(t *testing.T) {
	t.Parallel()
	copies := func(master, slave *Broker) {
		connectFrom(t, master, "127.0.0.1").send("T", 0, "x")
		require.Eventually(t, func() bool { return slave.meta.Topics.Get("T") != nil && slave.lead.Follows() }, eventually, time.Millisecond)
	}
	master, _ := startFar(t, masterHost, slaveHost, unpublished)
	slave, log := startFarSlave(t, master, unpublished)
	require.Eventually(t, func() bool { return len(lines(log, "anonymousClientsFrom="+slaveHost)) > 0 }, eventually, time.Millisecond)
	require.Zero(t, slave.store.Max())
	connectFrom(t, master, "127.0.0.1").ask(withBody(request(codec.RequestUpdateBrokerConfig), "anonymousClientsFrom="+slaveHost), nil)
	copies(master, slave)

	const secret = `innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret"}`
	master, _ = startFar(t, masterHost, slaveHost, unpublished, secret)
	slave, _ = startFarSlave(t, master, unpublished, secret)
	copies(master, slave)
}

// Proves that a raft group forms on the public addresses of dLegerPeers, and that another one gets nothing under a member's name.
func TestPublicMembers(t *testing.T) {
	t.Parallel()
	startGroup := func(seenAs string) (nodes []*Broker, log *labtest.Text) {
		log = &labtest.Text{}
		peers := fmt.Sprintf("dLegerPeers=n0-%s:%d;n1-%[1]s:%[3]d", masterHost, ports(t), ports(t))
		onLoopback := func(addr string) string {
			_, port, _ := net.SplitHostPort(addr)
			return net.JoinHostPort("127.0.0.1", port)
		}
		for i := range 2 {
			nodes = append(nodes, startBroker(t, Options{
				Settings: settings(t, t.TempDir(), unpublished, "enableDLegerCommitLog=true", "dLegerGroup=g", "dLegerSelfId=n"+strconv.Itoa(i), peers),
				Logger:   slog.New(slog.NewTextHandler(log, nil)),
				Listen: func(_ context.Context, addr string) (net.Listener, error) {
					l, err := net.Listen("tcp", onLoopback(addr))
					return farListener{l, seenAs}, err
				},
				Dial: func(_ context.Context, addr string) (net.Conn, error) { return net.Dial("tcp", onLoopback(addr)) },
			}))
		}
		return nodes, log
	}
	leads := func(b *Broker) bool { return b.lead.Leads() }
	nodes, _ := startGroup(masterHost)
	require.Eventually(t, func() bool { return slices.ContainsFunc(nodes, leads) }, eventually, time.Millisecond)
	nodes, log := startGroup(publicHost)
	require.Eventually(t, func() bool { return len(lines(log, "anonymousClientsFrom="+publicHost)) > 0 }, eventually, time.Millisecond)
	require.False(t, slices.ContainsFunc(nodes, leads))
}

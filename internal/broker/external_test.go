package broker

import (
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/broker/core/slave"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

const (
	external   = "externalAddress=mq.example:20911"
	nodeSecret = `innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"node"}`
)

// signedBy signs a request for a user whose password is its name.
func signedBy(user string, req *codec.Command) *codec.Command {
	acl.NewSigner(auth.Credentials{AccessKey: user, SecretKey: user}).Sign(req)
	return req
}

func configChange(text string) *codec.Command {
	return withBody(request(codec.RequestUpdateBrokerConfig), text)
}

// Proves that a changed external address is registered at once, and that the broker warns once of a name server that does
// not confirm it.
func TestExternalAddressIsRegistered(t *testing.T) {
	t.Parallel()
	ns := startNamesrv(t, "")
	ns.mu.Lock()
	ns.master.ExternalAddress = "mq.example:1"
	ns.mu.Unlock()
	log := &labtest.Text{}
	b := startBroker(t, Options{
		Settings: settings(t, t.TempDir(), "namesrvAddr="+ns.addr, "directClientsFrom=local", "registerNameServerPeriod=60000"),
		Logger:   slog.New(slog.NewTextHandler(log, nil)),
	})
	p := connect(t, b)
	for i, warnings := range []int{0, 1, 1} {
		address := "mq.example:" + strconv.Itoa(i+1)
		p.ask(configChange("externalAddress="+address), nil)
		require.Eventually(t, func() bool {
			ns.mu.Lock()
			defer ns.mu.Unlock()
			return ns.header.ExternalAddress == address
		}, 30*time.Second, time.Millisecond)

		// One registration follows the other, so the broker has read the response once the name server has a later one.
		topic := "T" + strconv.Itoa(i)
		p.ask(topicRequest(topic), nil)
		ns.await(topic)
		require.Len(t, lines(log, "name server ignores externalAddress"), warnings)
	}
}

// Proves that with an external address neither loopback nor anonymousAdminFrom makes a client an administrator, also on
// connections that were open before; and that the node secret and directClientsFrom do.
func TestForwarderIsNoAdmin(t *testing.T) {
	t.Parallel()
	b, _ := startSmall(t, nodeSecret, "anonymousAdminFrom=10.0.0.0/8;0.0.0.0/8")
	peers := map[string]*peer{}
	for _, host := range []string{"127.0.0.1", "10.0.0.7", "10.1.0.7", "192.0.2.7"} {
		peers[host] = connectFrom(t, b, host)
	}
	for _, step := range []struct {
		change string
		admins []string
	}{
		{"", []string{"127.0.0.1", "10.0.0.7", "10.1.0.7"}},
		{external, nil},
		{"directClientsFrom=local", []string{"127.0.0.1"}},
		{"directClientsFrom=10.1.0.0/16;192.0.2.7", []string{"10.1.0.7"}},
		{"anonymousAdminFrom=*", []string{"127.0.0.1", "10.0.0.7", "10.1.0.7", "192.0.2.7"}},
		{"anonymousAdminFrom=\nexternalAddress=", []string{"127.0.0.1"}},
	} {
		peers["192.0.2.7"].ask(signedBy("node", configChange(step.change)), nil)
		for host, p := range peers {
			resp := p.call(topicRequest("T"))
			require.Equal(t, slices.Contains(step.admins, host), resp.Err() == nil, "%s after %q: %v", host, step.change, resp.Err())
			p.send("Open", 0, "everybody may send")
		}
		if step.admins == nil {
			remark := peers["127.0.0.1"].refused(configChange("externalAddress="), protocol.ResponseNoPermission)
			require.Contains(t, remark, "directClientsFrom")
		}
	}
}

// Proves that a forwarder on the master's host gives its clients no rights at a slave, while replication goes on.
func TestForwarderAtNodeIsNoAdmin(t *testing.T) {
	t.Parallel()
	master, _ := startFar(t, masterHost, slaveHost)
	replica, _ := startFarSlave(t, master, external)
	connectFrom(t, master, "127.0.0.1").send("T", 0, "x")
	require.Eventually(t, func() bool { return replica.meta.Topics.Get("T") != nil && replica.lead.Follows() }, eventually, time.Millisecond)
	promote := request(codec.RequestPromoteReplica, "acceptLoss", "true")
	require.Contains(t, connectFrom(t, replica, masterHost).refused(promote, protocol.ResponseNoPermission), "forwarder")
}

// Proves that through a forwarder a user neither matches a policy that allows the forwarder's address nor escapes one that
// denies its own, that it cannot lift that rule, and that haStockPeers does not admit it.
func TestForwarderAndPolicies(t *testing.T) {
	t.Parallel()
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), nodeSecret, external,
		"authenticationEnabled=true", "authorizationEnabled=true", "directClientsFrom=10.1.0.7", "haStockPeers=10.0.0.0/8")})
	node := connectAs(t, b, "node", "node")
	node.ask(withBody(request(codec.RequestAuthCreateUser, "username", "shop"), `{"password":"shop","userType":"Normal"}`), nil)
	node.ask(withBody(request(codec.RequestAuthCreateACL, "subject", "User:shop"), `{"policies":[{"entries":[
		{"resource":"Cluster:*","actions":["All"],"decision":"Allow"},
		{"resource":"Topic:Inside","actions":["All"],"decision":"Allow","sourceIps":["10.0.0.0/8"]},
		{"resource":"Topic:Anywhere","actions":["All"],"decision":"Allow","sourceIps":["0.0.0.0/0"]},
		{"resource":"Topic:Open*","actions":["All"],"decision":"Allow"},
		{"resource":"Topic:OpenButOne","actions":["All"],"decision":"Deny","sourceIps":["192.0.2.7"]}]}]}`), nil)

	direct := connectFrom(t, b, "10.1.0.7")
	forwarded := connectFrom(t, b, "10.0.0.9")
	for topic, passes := range map[string]bool{"Inside": false, "Anywhere": true, "Open": true, "OpenButOne": false} {
		id, err := message.ParseID(node.send(topic, 0, "x").GetString("msgId"))
		require.NoError(t, err)
		node.dispatched()
		for _, req := range []*codec.Command{
			request(codec.RequestGetMaxOffset, "topic", topic, "queueId", "0"),
			request(codec.RequestViewMessageByID, "offset", strconv.FormatInt(id.Pos, 10)), // the record decides
		} {
			signedBy("shop", req)
			direct.ask(req, nil)
			err := forwarded.call(req).Err()
			require.Equal(t, passes, err == nil, "%s of %s: %v", codec.RequestCode(req.Code), topic, err)
		}
	}

	for _, change := range []string{"externalAddress=", "directClientsFrom=*"} {
		require.Contains(t, forwarded.refused(signedBy("shop", configChange(change)), protocol.ResponseNoPermission), "only a super user")
	}

	table := request(slave.SlaveTables[0].Code)
	direct.ask(table, nil)
	forwarded.refused(table, protocol.ResponseNoPermission)
}

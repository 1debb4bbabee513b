package broker

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs"
	"rmq/internal/server/certs/certtest"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// secured are the keys of a broker that speaks only TLS and wants certificates of ca from every client.
func secured(t *testing.T, ca *certtest.CA, name string) []string {
	cert, key := ca.Issue(t, name, time.Hour)
	return []string{
		"tls.server.mode=enforcing", "tls.server.certPath=" + cert, "tls.server.keyPath=" + key, "tls.server.trustCertPath=" + ca.File,
		"tls.server.need.client.auth=require", "tls.client.certPath=" + cert, "tls.client.keyPath=" + key, "tls.client.trustCertPath=" + ca.File,
	}
}

// connectTLS is connect with a certificate of ca.
func connectTLS(t *testing.T, b *Broker, ca *certtest.CA) *peer {
	cert, key := ca.Issue(t, "client", time.Hour)
	config, err := certs.Files{Cert: cert, Key: key, Trust: ca.File}.Client(true)
	require.NoError(t, err)
	cl, err := remoting.NewClient(context.Background(), remoting.ClientOptions{TLS: config, CallTimeout: eventually, DialTimeout: eventually})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close()) })
	conn, err := cl.Conn(t.Context(), fmt.Sprintf("127.0.0.1:%d", b.env.Conf().ListenPort))
	require.NoError(t, err)
	return &peer{t, b, conn}
}

// queued is how many messages b has in the queue of these tests.
func queued(b *Broker) int64 {
	_, high, _ := b.store.QueueRange("T", 0)
	return high
}

// hangsUp says that the other end of a connection closes it over what was sent, without an answer.
func hangsUp(t *testing.T, port int, sent []byte) {
	t.Helper()
	nc, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	require.NoError(t, err)
	defer nc.Close()
	require.NoError(t, nc.SetDeadline(time.Now().Add(eventually)))
	_, err = nc.Write(sent)
	require.NoError(t, err)
	answer, err := io.ReadAll(nc)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "it stays open")
	require.Empty(t, answer)
}

// Proves that a master and its slave, and the members of a group, copy messages over TLS where it is required, that their ports
// answer nobody without, and that a plain send is not stored.
func TestNodesSpeakTLS(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t)
	t.Run("pair", func(t *testing.T) {
		master := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(secured(t, ca, "master"), "brokerRole=SYNC_MASTER", "inSyncReplicas=2")...)})
		slave := startBroker(t, Options{Settings: settings(t, t.TempDir(), append(secured(t, ca, "slave"),
			"brokerRole=SLAVE", "brokerId=1", fmt.Sprintf("haMasterAddress=127.0.0.1:%d", master.env.Conf().HAListenPort))...)})
		require.Eventually(t, func() bool { return slave.Replication().Role == replication.Follower }, eventually, time.Millisecond)
		p := connectTLS(t, master, ca)
		require.Eventually(t, func() bool {
			return protocol.ResponseCode(p.call(sendRequest("T", 0, "x")).Code) == protocol.ResponseSuccess
		}, eventually, 10*time.Millisecond)
		require.Eventually(t, func() bool { return queued(slave) > 0 }, eventually, 5*time.Millisecond)
		p.dispatched()
		before := queued(master)
		_, err := connect(t, master).conn.Call(t.Context(), sendRequest("T", 0, "plain"))
		require.ErrorContains(t, err, "speaks only TLS")
		p.send("T", 0, "y")
		p.dispatched()
		require.Equal(t, before+1, queued(master), "the plain one is not there")
		hangsUp(t, master.env.Conf().HAListenPort, []byte{255, 255, 255, 255, 255, 255, 255, 255})
		require.Regexp(t, `rmq_certificate_expiry_timestamp_seconds{.*} [1-9]`, scraped(master))
	})
	t.Run("group", func(t *testing.T) {
		first := ports(t)
		peers := fmt.Sprintf("n0-127.0.0.1:%d;n1-127.0.0.1:%d;n2-127.0.0.1:%d", first, ports(t), ports(t))
		var members []*Broker
		for _, id := range []string{"n0", "n1", "n2"} {
			members = append(members, startBroker(t, Options{Settings: settings(t, t.TempDir(), append(secured(t, ca, id),
				"enableDLegerCommitLog=true", "dLegerGroup=broker-a", "dLegerPeers="+peers, "dLegerSelfId="+id, "preferredLeaderId=n0")...)}))
		}
		var lead *Broker
		require.Eventually(t, func() bool {
			for _, b := range members {
				if b.IsMaster() {
					lead = b
				}
			}
			return lead != nil
		}, eventually, 5*time.Millisecond)
		p := connectTLS(t, lead, ca)
		require.Eventually(t, func() bool {
			return protocol.ResponseCode(p.call(sendRequest("T", 0, "x")).Code) == protocol.ResponseSuccess
		}, eventually, 10*time.Millisecond)
		for _, b := range members {
			require.Eventually(t, func() bool { return queued(b) > 0 }, eventually, 5*time.Millisecond)
		}
		hangsUp(t, first, []byte("anything"))
	})
}

// Proves that a broker which cannot use its certificate does not start, and says which file and what to do.
func TestBadCertificateFiles(t *testing.T) {
	ca := certtest.NewCA(t)
	cert, key := ca.Issue(t, "one", time.Hour)
	_, other := ca.Issue(t, "other", time.Hour)
	locked := filepath.Join(t.TempDir(), "locked.key")
	require.NoError(t, os.WriteFile(locked, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"}), 0o600))
	for _, c := range [][3]string{
		{cert + "x", key, "tls.server.certPath: open " + cert + "x: no such file"},
		{cert, "", "tls.server.certPath and tls.server.keyPath belong together"},
		{cert, other, "do not fit together"},
		{cert, locked, "cannot be opened, see tls.server.keyPassword: it has a password"},
	} {
		_, err := New(Options{Settings: settings(t, t.TempDir(), "tls.server.certPath="+c[0], "tls.server.keyPath="+c[1])})
		require.ErrorContains(t, err, c[2])
	}
}

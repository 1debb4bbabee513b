//go:build interop

package wire

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs/certtest"
)

// TestJavaClientsWithTLS proves that unmodified clients and mqadmin of both release lines work with -Dtls.enable=true: against servers with the
// keys of a fresh installation, which sign a certificate for themselves, and against servers that require TLS and a certificate of
// each client.
func TestJavaClientsWithTLS(t *testing.T) {
	beside(t)
	ca := certtest.NewCA(t)
	file := func(name string) string {
		cert, key := ca.Issue(t, name, time.Hour)
		return write(t, name+".properties", "tls.test.mode.enable=false",
			"tls.server.certPath="+cert, "tls.server.keyPath="+key, "tls.server.trustCertPath="+ca.File, "tls.server.authClient=true", "tls.server.need.client.auth=require",
			"tls.client.certPath="+cert, "tls.client.keyPath="+key, "tls.client.trustCertPath="+ca.File, "tls.client.authServer=true")
	}
	servers := []string{"tls.server.mode=enforcing", "tls.config.file=" + file("server")}
	clients := []string{"-Dtls.enable=true", "-Dtls.config.file=" + file("client")}
	for _, c := range []struct {
		name    string
		servers []string
		clients []string
	}{
		{"permissive", nil, []string{"-Dtls.enable=true", "-Dtls.config.file="}},
		{"enforcing", servers, clients},
	} {
		if short() && c.servers == nil {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			ns := ourNamesrv(t, c.servers...)
			b := ourBroker(t, ns.addr, t.TempDir(), c.servers...)
			for _, l := range []line{client49, client54} {
				if short() && l == client54 {
					continue
				}
				t.Run(string(l), func(t *testing.T) {
					out, err := l.java(t, "192m", append([]string{"-Drocketmq.client.logUseSlf4j=true", "-Drocketmq.home.dir=" + home(t)}, c.clients...),
						"org.apache.rocketmq.tools.command.MQAdminStartup", "clusterList", "-n", ns.addr).CombinedOutput()
					require.NoError(t, err, "%s", out)
					require.Contains(t, string(out), b.addr)
					suiteWith(t, l, c.clients, ns.addr, "sync", "batch", "concurrently", "queries")
				})
			}
		})
	}
}

//go:build interop

package wire

import (
	"strings"
	"testing"
	"time"

	"rmq/test/internal/goclient"
)

// Proves that our Go client works with the servers of Apache, and with ours and theirs mixed: every way to send, consumers of
// every kind, retries up to the dead letters, and what tools ask.
func TestGoClient(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: the Go client against Apache's servers, five clusters")
	}
	levels := "messageDelayLevel=" + strings.TrimSpace(strings.Repeat("1s ", 18))
	for name, begin := range map[string]func(t *testing.T) (ns, broker string){
		"apache-4.9": func(t *testing.T) (string, string) {
			ns := server49.namesrv(t)
			return ns.addr, server49.broker(t, ns.addr, t.TempDir(), levels).addr
		},
		"apache-5.4": func(t *testing.T) (string, string) {
			ns := server54.namesrv(t)
			return ns.addr, server54.broker(t, ns.addr, t.TempDir(), levels).addr
		},
		"apache-broker-our-namesrv": func(t *testing.T) (string, string) {
			ns := ourNamesrv(t)
			return ns.addr, apacheBroker(t, ns.addr, t.TempDir(), levels).addr
		},
		"our-broker-apache-namesrv": func(t *testing.T) (string, string) {
			ns := apacheNamesrv(t)
			return ns.addr, ourBroker(t, ns.addr, t.TempDir(), levels).addr
		},
	} {
		t.Run(name, func(t *testing.T) {
			ns, broker := begin(t)
			c := goclient.Cluster{T: t, NameServer: ns, Brokers: []string{broker}, Patience: 3 * time.Minute, Apache49: name == "apache-4.9"}
			c.Test()
		})
	}
}

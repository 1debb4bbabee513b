//go:build interop

package wire

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker"
	"rmq/internal/namesrv"
	"rmq/test/internal/access"
)

// TestAccessControl proves that unmodified clients and tools of both release lines sign as our brokers and name servers want it, in both
// header encodings, and that these answer all others as the tables of requests say.
func TestAccessControl(t *testing.T) {
	beside(t)
	var keys []string
	for k, v := range access.Keys() {
		keys = append(keys, k+"="+v)
	}
	ns := ourNamesrv(t, keys...)
	b := ourBroker(t, ns.addr, t.TempDir(), keys...)
	access.Matrix(t, b.addr, "DefaultCluster", broker.Rights())
	access.Matrix(t, ns.addr, "*", namesrv.Rights())

	home := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(home, "conf"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(home, "conf", "tools.yml"), []byte("accessKey: root\nsecretKey: root-secret\n"), 0o644))
	commands := [][]string{
		{"createUser", "-c", "DefaultCluster", "-u", "java", "-p", "java-secret"},
		{"createUser", "-b", ns.addr, "-u", "java", "-p", "java-secret"},
		{"updateUser", "-c", "DefaultCluster", "-u", "java", "-s", "enable"},
		{"createAcl", "-c", "DefaultCluster", "-s", "User:java", "-r", "Topic:*,Group:*", "-a", "Pub,Sub,Create", "-i", "127.0.0.1", "-d", "Allow"},
		{"createAcl", "-b", ns.addr, "-s", "User:java", "-r", "Topic:*,Group:*", "-a", "Pub,Sub", "-d", "Allow"},
		{"updateAcl", "-c", "DefaultCluster", "-s", "User:java", "-r", "Topic:Secrets", "-a", "All", "-d", "Deny"},
		{"getUser", "-c", "DefaultCluster", "-u", "java"},
		{"listUser", "-c", "DefaultCluster"},
		{"getAcl", "-b", b.addr, "-s", "User:java"},
		{"listAcl", "-c", "DefaultCluster", "-s", "java"},
		{"createUser", "-b", b.addr, "-u", "gone", "-p", "x"},
		{"deleteAcl", "-b", b.addr, "-s", "User:gone"},
		{"deleteUser", "-b", b.addr, "-u", "gone"},
	}
	for i, out := range client54.stockAdminAt(t, home, ns.addr, commands) {
		require.NotContains(t, out, "Exception", "%v", commands[i])
		require.NotContains(t, out, "java-secret", "%v", commands[i])
		if verb := commands[i][0]; strings.HasPrefix(verb, "get") || strings.HasPrefix(verb, "list") {
			require.Contains(t, out, "java", "%v", commands[i])
		} else {
			require.Contains(t, out, "success", "%v", commands[i])
		}
	}
	old := client49.stockAdminAt(t, home, ns.addr, [][]string{
		{"clusterList"},
		{"updateAclConfig", "-b", b.addr, "-a", "old-tool", "-s", "12345678", "-i", "DENY", "-u", "SUB", "-t", "a=PUB", "-g", "g=SUB"},
		{"deleteAccessConfig", "-b", b.addr, "-a", "old-tool"},
	})
	require.Contains(t, old[0], b.addr)
	require.Contains(t, old[1], "success")
	require.Contains(t, old[2], "success")

	for _, l := range []line{client49, client54} {
		for _, encoding := range []string{"JSON", "ROCKETMQ"} {
			t.Run(string(l)+" "+encoding, func(t *testing.T) {
				props := []string{"-DaccessKey=java", "-DsecretKey=java-secret", "-Drocketmq.serialize.type=" + encoding}
				only := []string{"sync", "batch", "concurrently", "retriesThenDeadLetter", "litePull", "outcomes"}
				if short() {
					only = []string{"sync", "concurrently"}
				}
				suiteWith(t, l, props, ns.addr, only...)
			})
		}
	}
}

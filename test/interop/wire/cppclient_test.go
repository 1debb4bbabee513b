//go:build interop

package wire

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
	"rmq/test/internal/access"
)

// TestCPPClient proves that the C++ client of Apache works with servers that have users: sends, orderly sends, transactions with their
// checks, and an orderly consumer.
func TestCPPClient(t *testing.T) {
	home, err := filepath.Abs(filepath.Join("java", "target", "cpp"))
	require.NoError(t, err)
	if _, err := os.Stat(home); err != nil {
		t.Skip("`make interop` has not fetched the C++ client: it needs python3 with pip, on amd64")
	}
	var keys []string
	for k, v := range access.Keys() {
		keys = append(keys, k+"="+v)
	}
	ns := ourNamesrv(t, keys...)
	b := ourBroker(t, ns.addr, t.TempDir(), keys...)
	c, err := client.New(client.Options{NameServers: ns.addr, Credentials: access.Root})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close(t.Context())) }()
	require.NoError(t, c.Admin().CreateTopic(t.Context(), b.addr, protocol.NewTopicConfig("FromCPP", 4), ""))

	cmd := exec.CommandContext(t.Context(), "python3", filepath.Join("cpp", "client.py"), ns.addr, "FromCPP", access.Root.AccessKey, access.Root.SecretKey)
	cmd.Env = append(os.Environ(), "HOME="+t.TempDir(), "PYTHONPATH="+home, "PYTHONDONTWRITEBYTECODE=1")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s", out)
	said := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		what, body, _ := strings.Cut(strings.TrimSpace(line), " ")
		said[what] = append(said[what], body)
	}
	require.Len(t, said["SENT"], 42)
	require.ElementsMatch(t, said["SENT"], said["GOT"])
	ordered := slices.DeleteFunc(said["GOT"], func(body string) bool { return !strings.HasPrefix(body, "order-") })
	require.True(t, slices.IsSorted(ordered), "%v", ordered)
}

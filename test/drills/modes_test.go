//go:build drills

package drills

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
	"rmq/replication"
	"rmq/replication/modes"
)

// Proves that the tables of the suites in this package have each mode of the registry.
func TestMatrixHasEveryMode(t *testing.T) {
	for _, name := range modes.Names() {
		letter := fault.Mode(name, "sync")[:1]
		require.Contains(t, topologies, name)
		require.Contains(t, outages, letter, name)
		require.True(t, slices.ContainsFunc(blows, func(b blow) bool { return strings.Contains(b.modes, letter) }), "no soak for %s", name)
	}
}

// Proves that a minute without clients changes nothing in any mode: the same node leads in the same epoch, the cluster is
// healthy, nothing is lost, and the first send succeeds.
func TestDrillIdle(t *testing.T) {
	if !labtest.Full() {
		t.Skip("only the whole suite waits for a minute")
	}
	var all sync.WaitGroup
	defer all.Wait()
	var busy sync.Mutex // the load of one cluster must not cause an election in another
	for _, mode := range columns(t) {
		all.Go(func() { // they mostly wait, so -parallel need not limit them
			t.Run(mode, func(t *testing.T) {
				x := newTrial(t, mode, fault.Play{}, &fault.Run{})
				func() {
					busy.Lock()
					defer busy.Unlock()
					x.up()
					createTopic(x, x.cl, x.awaitLeader(), "Probe", 1)
					x.l.end(x)
					x.reader.end(x)
				}()
				x.idle(time.Minute)
				x.finish()
			})
		})
	}
}

func (x *trial) idle(length time.Duration) {
	require.NoError(x, x.lab.AwaitInSync(x.Context()))
	leader := x.awaitLeader()
	before, _, ok := x.lab.Status(x.Context(), leader.Node)
	require.True(x, ok)

	time.Sleep(length)

	after, _, _ := x.lab.Status(x.Context(), leader.Node)
	require.Equal(x, replication.Leader, after.Role)
	require.Equal(x, before.Epoch, after.Epoch)
	require.Same(x, leader, x.leader(), "the master at the name server")
	for _, n := range x.c.brokers {
		code, why := n.page(x, "/readyz")
		require.Equal(x, http.StatusOK, code, "%s: %s", n.ID, why)
	}
	out, err := mqadmin(x, "health", "-n", x.c.nameServers())
	if x.takesOver { // all nodes are on one host here
		found := regexp.MustCompile(`(?m)^(warning|critical): \S+`).FindAllString(out, -1)
		require.Equal(x, []string{"warning: witness-shares-host"}, found, out)
	} else {
		require.NoError(x, err, out)
	}
	require.Equal(x, protocol.ResponseSuccess, send(x, dial(x, x.l, leader), "Probe", 0, "", []byte("awake")).code)
}

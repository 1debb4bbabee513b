package sim_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/virtualtime"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/sim"
	"rmq/internal/lab/virtual"
	"rmq/replication/modes"
)

// Proves that an idle minute changes nothing in any mode: no election, no warning, and the next send succeeds.
func TestIdleMinute(t *testing.T) {
	for _, mode := range modes.Names() {
		t.Run(mode, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				var log labtest.Text
				c := sim.For(t, sim.Spec{Repl: mode, Logger: slog.New(slog.NewTextHandler(&log, nil))})
				require.NoError(t, c.Launch(t.Context()))
				leader := c.Lead()
				epoch := leader.Status().Epoch
				started := len(log.String())

				time.Sleep(time.Minute)

				require.Same(t, leader, c.Lead())
				for _, n := range c.Nodes {
					require.Equal(t, epoch, n.Status().Epoch, n.ID)
					require.Empty(t, n.Broker().Ready(), n.ID)
					require.Empty(t, n.Broker().Notes(), n.ID)
				}
				client := virtual.NewClient(c.Net.Host(sim.ClientIP), nil)
				defer client.Close()
				resp, err := client.Call(leader, virtual.SendRequest("T", 0, "after a minute", 0, nil))
				require.NoError(t, err)
				require.NoError(t, resp.Err())
				require.NotRegexp(t, "level=(WARN|ERROR)", log.String()[started:])

				// Let the new topic be saved. A save that waited for a stopped replica would hold a mutex, and stop the clock.
				time.Sleep(10 * time.Second)
			})
		})
	}
}

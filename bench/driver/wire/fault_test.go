package wire_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/bench"
	"rmq/bench/driver/wire"
	"rmq/internal/lab/labtest"
	"rmq/results"
)

// Proves that sends resume after a kill under load, by a restart, a promotion or an election, and that nothing is lost.
func TestKilledLeader(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, repl := range []string{"none", "sync", "raft"} {
		t.Run(repl, func(t *testing.T) {
			t.Parallel()
			d := wire.Driver{BinDir: programs}
			p := plan(t, d, results.Cell{Flush: "async", Topics: 2, Producers: 2, Window: 4, Consumers: 1})
			w := p.Base
			w.Cell = p.Cells[0].With(map[string]string{results.FactorFault: results.FaultKill})
			w.Cell.Repl = repl
			w.Duration = 100 * time.Millisecond
			out, err := bench.Task{Workload: w, Part: results.PartClosed}.Run(t.Context(), d, t.TempDir(), bench.Hooks{})
			require.NoError(t, err)
			f := out.Result.Fault
			require.Equal(t, &results.Fault{Kind: results.FaultKill, Acked: f.Acked, OutageS: f.OutageS}, f)
			require.Positive(t, f.Acked)
			require.Positive(t, *f.OutageS)
		})
	}
}

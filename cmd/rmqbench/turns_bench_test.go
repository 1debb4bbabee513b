package main

import (
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"rmq/bench/driver/embedded"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/report"
	"rmq/internal/measure/verdict"
)

// lasting is a driver that a run does not close, so that both methods load the same warm servers.
type lasting struct{ able }

type able interface {
	harness.Driver
	Abilities() harness.DriverAbilities
}

// BenchmarkTurns alternates one round in turns with one long round. For each cell it prints the throughput in turns as
// a share of that in long rounds, and what this does to its ratio to the first cell. Run it with make bench-turns.
func BenchmarkTurns(b *testing.B) {
	matrix := os.Getenv("RMQ_TURNS_FLAGS")
	if matrix == "" {
		b.Skip("it starts other brokers, in the network namespace of make bench-turns")
	}
	require.NoError(b, loopbackUp())
	data := b.TempDir()
	drivers := map[string]harness.Driver{"embedded": embedded.Driver{}, "wire": wire.Driver{}, "ours": wire.Driver{Clients: true}}
	require.NoError(b, addPeers(drivers, nil, false))
	for name, d := range drivers {
		if c, ok := d.(io.Closer); ok {
			b.Cleanup(func() { require.NoError(b, c.Close()) })
			drivers[name] = lasting{d.(able)}
		}
	}

	var plans [2]harness.Plan
	for i, method := range []string{"--budget=1ns", "--reps=1"} {
		var f runFlags
		f.declare(pflag.NewFlagSet("run", pflag.ContinueOnError))
		require.NoError(b, f.all.Parse(append(strings.Fields(matrix), method, "--rate=max", "--linger=0s")))
		require.NoError(b, f.chooseMethod())
		p, err := f.plan()
		require.NoError(b, err)
		p.Drivers = drivers
		p.DataDir = data
		plans[i] = p
	}

	cells := plans[0].Cells
	names := report.CellNames(cells)
	shares := make([][]float64, len(cells)) // logarithms, by cell and round
	for round := 0; b.Loop(); round++ {
		var rates [2][]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			p := plans[i]
			p.OutDir = filepath.Join(b.TempDir(), "run")
			p.Base.Seed = int64(round)
			st, err := harness.Run(b.Context(), p)
			require.NoError(b, err)
			run, err := st.Load()
			require.NoError(b, err)
			require.Empty(b, run.Manifest.Absent)
			for _, c := range run.Cells {
				r := c.Reps[0].Closed
				rates[i] = append(rates[i], r.RatePerS())
				b.Logf("%s: %.0f msg/s in %.1f s, turns of %.2f s, %.2f cores while waiting",
					names[c.Cell.ID()], r.RatePerS(), r.MeasuredS, r.TurnS, r.Resources.WaitingCores)
			}
		}
		for i := range cells {
			shares[i] = append(shares[i], math.Log(rates[0][i]/rates[1][i]))
		}
	}
	for i, c := range cells {
		var shifts []float64
		for round, share := range shares[i] {
			shifts = append(shifts, share-shares[0][round])
		}
		own := verdict.Rule{}.Paired(shares[i])
		ratio := verdict.Rule{}.Paired(shifts)
		b.Logf("%s: throughput × %.2f (%.2f to %.2f), ratio × %.2f (%.2f to %.2f)",
			names[c.ID()], own.Ratio, own.Low, own.High, ratio.Ratio, ratio.Low, ratio.High)
	}
}

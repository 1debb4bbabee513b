package crashtest

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/engine"
	"rmq/internal/lab/labtest"
)

func TestMain(m *testing.M) {
	Child()
	if dir := os.Getenv(fillEnv); dir != "" {
		if err := filler(dir); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m)
}

// lifeBytes is how large a store may grow before the next one is begun.
const lifeBytes = 48 << 20

// Shows that a child killed with SIGKILL while it appends at full rate, rolls and writes
// checkpoints, or while it recovers from the kill before, has lost nothing that it acked, and that
// nothing else is served; in every flush and write mode.
func TestKilledChildLosesNothing(t *testing.T) {
	exe, err := os.Executable()
	require.NoError(t, err)
	for _, flush := range []engine.FlushMode{engine.AsyncFlush, engine.SyncFlush} {
		for _, write := range []engine.WriteMode{engine.WritePwrite, engine.WriteMmap, engine.WriteMmapWarmed, engine.WriteDirect} {
			if write == engine.WriteDirect && !labtest.HasDirectIO(t) {
				continue
			}
			t.Run(flush.String()+"/"+write.String(), func(t *testing.T) {
				testKills(t, exe, flush, write, labtest.Rounds(t, 3))
			})
		}
	}
}

func testKills(t *testing.T, exe string, flush engine.FlushMode, write engine.WriteMode, n int) {
	t.Helper()
	seed := labtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, uint64(flush)<<8|uint64(write)))
	var c Config
	var acks []Ack
	var trial, total, opened, rolls int
	for last := false; !last; trial++ {
		if c.Dir == "" {
			acks = nil
			c = Config{
				Dir: t.ArtifactDir() + "/store-" + strconv.Itoa(trial), Flush: flush, Write: write, Producers: 4, Queues: 5,
				Source: Source{Seed: rng.Uint64(), MaxBody: 1500},
			}
			require.NoError(t, os.RemoveAll(c.Dir))
		}
		c.First += 1_000_000_000 // no life uses the numbers of another
		after := time.Duration(rng.Int64N(int64(150 * time.Millisecond)))
		killed, err := Start(t.Context(), exe, c, after, rng.IntN(4) > 0)
		require.NoError(t, err, "trial %d in %s", trial, c.Dir)
		acks = append(acks, killed.Acks...)
		total += len(killed.Acks)
		last = trial >= n-1 && (total > 0 || trial > 100) // a slow machine may have been killed before each first ack
		if rng.IntN(3) == 0 && !last {
			continue // the next child recovers, and may be killed while it does
		}
		size := audit(t, c, acks, trial)
		opened++
		rolls += int(size >> 20)
		if size > lifeBytes || last {
			require.NoError(t, os.RemoveAll(c.Dir)) // kept when a check has failed
			c = Config{}
		}
	}
	t.Logf("%s flush, %s: %d SIGKILLs, %d reopened and read, %d rolls, %d acks, acked-lost = 0", flush, write, trial, opened, rolls, total)
	require.Positive(t, total)
}

// audit recovers the store, compares it with the acks and closes it, or leaves it as it is for the
// next child to recover again.
func audit(t *testing.T, c Config, acks []Ack, trial int) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := engine.Open(ctx, c.Options())
	require.NoError(t, err, "trial %d in %s", trial, c.Dir)
	rep, err := Audit(ctx, s, c.Source, acks)
	require.NoError(t, err, "trial %d in %s", trial, c.Dir)
	if len(rep.Lost) > 0 {
		t.Fatalf("trial %d in %s: %s; recovery was %+v", trial, c.Dir, rep.LostText(), s.Recovery())
	}
	require.Zero(t, s.Stats().OrderViolations)
	size := s.Max()
	require.NoError(t, s.Close())
	return size
}

// Proves that a lost ack is reported, and that a message served twice, elsewhere or out of order is an error.
func TestJudge(t *testing.T) {
	a := Ack{Producer: 1, Seq: 7, Pos: 100, Offset: 0}
	b := Ack{Producer: 1, Seq: 1 << 40, Pos: 200, Offset: 1}
	lost, err := judge([]Ack{a}, []Ack{b, a})
	require.NoError(t, err)
	require.Equal(t, []Ack{b}, lost)
	moved, swapped, early := a, a, b
	moved.Pos++
	swapped.Offset, early.Offset = 1, 0
	for _, found := range [][]Ack{{a, a}, {moved}, {early, swapped}} {
		_, err := judge(found, []Ack{a})
		require.Error(t, err, found)
	}
	_, err = judge([]Ack{early, swapped}, nil)
	require.ErrorContains(t, err, "after")
}

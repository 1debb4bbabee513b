//go:build sweep

//go:debug randseednop=0

package sweep

import (
	"cmp"
	"fmt"
	"math"
	globalrand "math/rand"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// calls are the ways to read. The scenarios must use each.
var calls = []string{"open", "stat", "list", "usage", "read"}

// maxPolls limits the cells of a call that returns no data, for each file and call stack.
const maxPolls = 8

// cell is one run of a scenario with one fault.
type cell struct {
	scenario *scenario
	image    *image
	fault    fault
	stack    string // of the read in the clean run
	pinned   bool
}

func (c cell) String() string { return c.scenario.name + "," + c.fault.String() }

// TestSweep proves that every acknowledged message is delivered after the failure of any read that precedes a final act.
//
// RMQ_CELLS=SCENARIO,FAULT selects cells by two regular expressions. RMQ_ROUNDS=N runs N of them, beside the pinned ones.
func TestSweep(t *testing.T) {
	seed := labtest.Seed(t)
	// With one processor the goroutines of one virtual instant nearly always run in the same order.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	sample := labtest.Rounds(t, math.MaxInt)

	all := selectCells(t, seed, os.Getenv("RMQ_CELLS"))
	var pinned, rest []cell
	for _, c := range all {
		if c.pinned {
			pinned = append(pinned, c)
		} else {
			rest = append(rest, c)
		}
	}
	chosen := append(pinned, spread(rest, seed)[:min(sample, len(rest))]...)

	var failed, missed int
	for _, c := range chosen {
		t.Run(c.String(), func(t *testing.T) {
			w, err := c.runUntilHit(t, seed)
			if len(chosen) == 1 {
				t.Log(w.text.String())
			}
			switch {
			case err != nil:
				failed++
				t.Errorf("%v\nread by %s\nmake suite NAME=sweep SEED=%d CELLS=%v", err, c.stack, seed, c)
			case w.in.hits == 0:
				missed++
				require.False(t, c.pinned, "the read did not recur")
				t.Skip("the read did not recur")
			}
		})
	}
	t.Logf("%d of %d cells run: %d failed, %d without a hit", len(chosen), len(all), failed, missed)
	require.LessOrEqual(t, missed, len(chosen)/20, "too many faults did not hit")
}

// selectCells returns the cells that match the value of RMQ_CELLS.
func selectCells(t *testing.T, seed uint64, pattern string) (cells []cell) {
	first, second, _ := strings.Cut(pattern, ",")
	names, err := regexp.Compile(first)
	require.NoError(t, err, "RMQ_CELLS")
	faults, err := regexp.Compile(second)
	require.NoError(t, err, "RMQ_CELLS")
	for _, s := range slices.Concat(scenarios, inOtherModes()) {
		if names.MatchString(s.name) {
			t.Run(s.name, func(t *testing.T) { cells = append(cells, s.cells(t, seed)...) })
		}
	}
	for _, call := range calls {
		used := slices.ContainsFunc(cells, func(c cell) bool { return c.fault.call == call })
		require.True(t, used || first != "", "no scenario reads by %s", call)
	}
	cells = slices.DeleteFunc(cells, func(c cell) bool { return !faults.MatchString(c.fault.String()) })
	require.NotEmpty(t, cells, "no cell matches %q", pattern)
	return cells
}

// cells prepares the scenario, and derives its cells from a clean run.
func (s *scenario) cells(t *testing.T, seed uint64) (cells []cell) {
	c := cell{scenario: s, image: emptyImage(s.mode.Nodes)}
	// With the seed of the cells, the names of their objects would collide with those of the image.
	w, err := c.inWorld(t, ^seed, func(w *world) {
		idle(5 * time.Second)(w)
		w.createGroup()
		w.createTopic("T")
		s.prepare(w)
		w.stop()
		c.image = w.image()
	})
	require.NoError(t, err, "preparation:\n%s", &w.text)

	w, err = c.inWorld(t, seed, func(w *world) {
		before := w.matching(s.removes)
		s.run(w)
		if s.removes != "" && (len(before) == 0 || slices.Contains(w.matching(s.removes), before[0])) {
			failf("the oldest file of %s was not removed", s.removes)
		}
	})
	require.NoError(t, err, "clean run:\n%s", &w.text)

	pinned := regexp.MustCompile(cmp.Or(s.pinned, "^$"))
	polls := map[string]int{}
	for _, r := range w.in.reads {
		// Calls such as the check of the disk level recur twice a second.
		poll := fmt.Sprint(r.source, r.stack)
		if polls[poll]++; !r.hasData && polls[poll] > maxPolls {
			continue
		}
		kinds := []kind{ioError, timeout}
		if r.hasData {
			kinds = append(kinds, short, zeros)
		}
		for _, k := range kinds {
			for _, l := range []length{once, thrice, minute} {
				c.fault = fault{r.read, k, l}
				c.stack = r.stack
				c.pinned = pinned.MatchString(c.fault.String())
				cells = append(cells, c)
			}
		}
	}
	require.Equal(t, s.pinned != "", slices.ContainsFunc(cells, func(c cell) bool { return c.pinned }), "no cell matches %s", s.pinned)
	t.Logf("%d reads, %d cells", len(w.in.reads), len(cells))
	return cells
}

func (s *scenario) run(w *world) {
	w.in.arm()
	if s.act == nil {
		w.start()
	} else {
		s.act(w)
	}
	w.judge()
}

// spread shuffles cells so that a short prefix is a wide sample: each call stack gets each kind of fault before any gets one twice.
func spread(cells []cell, seed uint64) []cell {
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(cells), func(i, j int) { cells[i], cells[j] = cells[j], cells[i] })
	var rounds [][]cell
	seen := map[string]int{}
	for _, c := range cells {
		key := c.stack + string(c.fault.kind)
		round := seen[key]
		seen[key]++
		if round == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[round] = append(rounds[round], c)
	}
	// Frequent stacks lead each round otherwise.
	for _, round := range rounds {
		rand.New(rand.NewPCG(seed, 1)).Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
	}
	return slices.Concat(rounds...)
}

// runUntilHit repeats a run whose read did not recur: the seed does not decide the order of goroutines.
func (c cell) runUntilHit(t *testing.T, seed uint64) (w *world, err error) {
	for range 4 {
		if w, err = c.inWorld(t, seed, c.scenario.run); err != nil || w.in.hits > 0 {
			break
		}
	}
	return w, err
}

// inWorld calls f under a virtual clock, in a new world. It returns the stopped world, and the failure that ended f.
func (c cell) inWorld(t *testing.T, seed uint64, f func(w *world)) (w *world, err error) {
	cryptotest.SetGlobalRandom(t, seed)
	globalrand.Seed(int64(seed)) //nolint:staticcheck // raft draws its timeouts from this source
	for range 2 {                // empties the pools: a channel of one world cannot be used in the next
		runtime.GC()
	}
	synctest.Test(t, func(*testing.T) {
		w = newWorld(c.scenario, c.image, c.fault)
		defer w.close()
		defer func() {
			switch p := recover().(type) {
			case nil:
			case failure:
				err = p
			default:
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			}
		}()
		f(w)
	})
	return w, err
}

// Package conformance tests that a replication mode keeps the guarantee of its durability classes: every acknowledged
// message can be read, once and at its acknowledged offset, after each fault that the class survives.
//
// It runs real brokers on loopback, under load. A power cut is a kill after which a random part of the writes that were not
// synced is undone. A mode that fails over must also go on while any one node is frozen, cut off or down.
//
// RMQ_SEED repeats the random choices of a run. RMQ_ROUNDS sets how often each fault is injected; the default is 2,
// and 1 for sync-failover.
package conformance

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"rmq/internal/lab/cluster"
	"rmq/replication/modes"
)

// Run tests the modes of those names under both flush modes, with one subtest for each mode, flush mode and fault.
// program is the main package of a broker that has them, as go build takes it, such as ".".
func Run(t *testing.T, program string, names ...string) {
	t.Helper()
	programs := cluster.Programs{Dir: t.TempDir()}
	broker := filepath.Join(programs.Dir, "mqbroker")
	build(t, broker, program)
	programs.FaultsDir = programs.Dir
	build(t, filepath.Join(programs.Dir, "mqnamesrv"), "rmq/cmd/mqnamesrv")
	check(t, cluster.AddModes(t.Context(), broker))

	seed := setting(t, "RMQ_SEED", rand.Uint64())
	t.Logf("RMQ_SEED=%d", seed)

	if len(names) == 0 {
		t.Fatalf("name the modes to test: %s has %v", program, modes.Names())
	}
	for _, name := range names {
		mode := modes.Named(name)
		if !mode.Known() {
			t.Fatalf("%s has no replication mode %q: use one of %v", program, name, modes.Names())
		}
		rounds := setting(t, "RMQ_ROUNDS", defaultRounds(mode))
		for _, flush := range []string{"async", "sync"} {
			for i, s := range scenarios {
				if s.needs != nil && !s.needs(mode) {
					continue
				}
				t.Run(name+"/"+flush+"-flush/"+s.name, func(t *testing.T) {
					t.Parallel()
					x := start(t, programs, mode, flush, rand.New(rand.NewPCG(seed, uint64(i))))
					for range rounds {
						x.underLoad(func(x *trial) {
							x.awaitPartner()
							s.inject(x)
						})
						x.recover()
						x.audit()
					}
				})
			}
		}
	}
}

// defaultRounds is lower for a pair with a witness, which takes seconds to pair again after each fault.
func defaultRounds(m modes.Mode) uint64 {
	if hasWitness(m) {
		return 1
	}
	return 2
}

// build links the file system that can lose power into a program.
func build(t *testing.T, to, program string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "build", "-tags=faults", "-ldflags=-w", "-o", to, program)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build %s: %v\n%s", program, err, out)
	}
}

// setting returns the number in an environment variable, or otherwise.
func setting(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n == 0 {
		t.Fatalf("%s=%s: use a whole number from 1 on", name, text)
	}
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

//go:build clientsim

package clientsim

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"rmq/internal/lab/labtest"
)

// TestContract proves that no seed violates the contract. It runs RMQ_ROUNDS seeds from RMQ_SEED on.
func TestContract(t *testing.T) {
	first := int(labtest.SeedOr(t, 1))
	n := labtest.Rounds(t, 1)
	for seed := first; seed < first+n; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			t.Parallel()
			if report := runSeed(t, os.Args[0], seed); report != "" {
				t.Errorf("seed %d; repeat it with: make suite NAME=client-sim SEED=%d CELLS=%s\n%s", seed, seed, os.Getenv("RMQ_CELLS"), report)
			}
		})
	}
}

// runSeed returns the violations of a seed, one a line. A process of its own gives the seed a heap that can be measured,
// and confines a panic, a deadlock or a busy loop to it.
func runSeed(t *testing.T, program string, seed int) string {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "-test.run=^TestChild$", "-test.timeout=2m")
	// With one thread, most runs of a seed take the same course.
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "RMQ_SEED="+strconv.Itoa(seed), "RMQ_CHILD_DIR="+t.TempDir())
	cmd.Stderr = os.Stderr
	report, err := cmd.Output()
	if err != nil {
		return fmt.Sprintf("%sa panic or a busy loop ended the run, see the stacks above: %v", report, err)
	}
	return string(report)
}

// TestChild is the process of one seed.
func TestChild(t *testing.T) {
	dir := os.Getenv("RMQ_CHILD_DIR")
	if dir == "" {
		t.Skip("TestContract starts it")
	}
	seed := labtest.Seed(t)
	synctest.Test(t, func(*testing.T) {
		simulate(seed, dir)
		os.Exit(0) // a bubble would wait for deadlocked goroutines
	})
}

//go:build clientsim

package clientsim

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// plantedFault is a change to a file of package client that breaks one point of the contract.
type plantedFault struct {
	name     string
	breaks   point
	scenario string
	file     string
	from, to string
}

var plantedFaults = []plantedFault{
	{
		"commits unfinished messages", atLeastOnce, "churn", "processqueue.go",
		"return p.slots[p.head].offset", "return p.next",
	},
	{
		"hands out the newest message first", inOrder, "churn", "processqueue.go",
		"for i := p.head; i < len(p.slots) && len(out) < n; i++ {", "for i := len(p.slots) - 1; i >= p.head && len(out) < n; i-- {",
	},
	{
		"exceeds the timeout", callsEnd, "sick-broker", "producer.go",
		"cmp.Or(o.Timeout, 3*time.Second)", "cmp.Or(o.Timeout, time.Minute)",
	},
	{
		"buffers without a limit", boundedMemory, "backlog", "intake.go",
		"maxIntakeBytes = 64 << 20", "maxIntakeBytes = 1 << 30",
	},
	{
		"leaves all room to a frozen broker", isolation, "flood", "producer_room.go",
		"!o.stalled.Load() {", "false {",
	},
	{
		"sends batches of one", batchingPays, "batching", "producer_batch.go",
		"maxBatchMessages = 3072", "maxBatchMessages = 1",
	},
}

// build compiles this package's tests against a client with the fault, and returns the program.
func (f plantedFault) build(t *testing.T) string {
	original, err := filepath.Abs(filepath.Join("../../client", f.file))
	require.NoError(t, err)
	src, err := os.ReadFile(original)
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(src), f.from), "%s must have %q once", f.file, f.from)

	dir := t.TempDir()
	faulty := filepath.Join(dir, f.file)
	require.NoError(t, os.WriteFile(faulty, []byte(strings.Replace(string(src), f.from, f.to, 1)), 0o600))
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original: faulty}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))

	program := filepath.Join(dir, "sim.test")
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-o", program, "-overlay", filepath.Join(dir, "overlay.json"),
		"-tags", "clientsim", "-ldflags=-checklinkname=0").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

// Proves that the check of each point can fail.
func TestPlantedFaults(t *testing.T) {
	const seeds = 30
	for _, f := range plantedFaults {
		t.Run(f.name, func(t *testing.T) {
			program := f.build(t)
			t.Setenv("RMQ_CELLS", f.scenario)
			for seed := 1; seed <= seeds; seed++ {
				for line := range strings.Lines(runSeed(t, program, seed)) {
					if strings.HasPrefix(line, string(f.breaks)) {
						t.Logf("seed %d: %s", seed, line)
						return
					}
				}
			}
			t.Errorf("none of %d seeds violates %s", seeds, f.breaks)
		})
	}
}

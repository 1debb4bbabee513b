package results

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/shape"
)

// WorkloadVersion counts the changes of the load generator that change figures: other bodies, another schedule, another
// way to count. Figures of different versions are not comparable.
//
// In version 2 each connection keeps its own messages in flight, and producers in steady state wait for slow consumers.
// In version 3 a worker reads its responses itself, and compared cells get the same offered load.
const WorkloadVersion = 3

// Workload names the load of a cell independently of the target, so that two publications can refer to the same load:
// "rmqbench-3 t1-q8-1KiB-p64-w1". Factors that it does not name are at their defaults.
// The version is that with which the run was measured.
func (m *Manifest) Workload(c Cell) string { return c.workload(m.workloadVersion()) }

func (m *Manifest) workloadVersion() int { return max(1, m.WorkloadVersion) }

func (c Cell) workload(version int) string {
	c.Driver = ""
	c.Flush = ""
	c.Repl = ""
	c.Write = ""
	if !shape.IsCompound(c.Rate) {
		c.Rate = ""
	}
	if c.Entropy == 1 {
		c.Entropy = 0 // the default
	}

	extra := map[string]string{}
	for name, level := range c.Extra {
		if !factor.Named(name).BesideLoad {
			extra[name] = level
		}
	}
	c.Extra = extra

	// The fields cleared above leave empty parts in the ID.
	parts := strings.Split(c.ID(), "-")
	parts = slices.DeleteFunc(parts, func(part string) bool {
		return part == ""
	})
	return fmt.Sprintf("rmqbench-%d %s", version, strings.Join(parts, "-"))
}

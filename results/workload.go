package results

import (
	"fmt"
	"slices"
	"strings"

	"rmq/internal/factor"
)

// WorkloadVersion counts the changes of the load generator that change figures: other bodies, another schedule, another
// way to count. Figures of different versions are not comparable.
const WorkloadVersion = 1

// Workload names the load of a cell independently of the target, so that two publications can refer to the same load:
// "rmqbench-1 t1-q8-1KiB-p64-w1". Factors that it does not name are at their defaults.
func (c Cell) Workload() string {
	c.Driver = ""
	c.Flush = ""
	c.Repl = ""
	c.Write = ""
	c.Rate = ""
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
	return fmt.Sprintf("rmqbench-%d %s", WorkloadVersion, strings.Join(parts, "-"))
}

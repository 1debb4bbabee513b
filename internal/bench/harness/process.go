package harness

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"

	"rmq/internal/measure/results"
)

// ticksPerSecond is USER_HZ, the same on every Linux that Go runs on.
const ticksPerSecond = 100

// AddProcess adds the figures of a process from /proc to the counters of a target.
func (c *Counters) AddProcess(pid int) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return
	}
	c.addCPU(p)
	if status, err := p.NewStatus(); err == nil {
		// procfs returns 0 for a missing line, as in the status of a zombie. The size is then unknown.
		if status.VmRSS > 0 {
			addTo(&c.RSSBytes, int64(status.VmRSS))
		}
		if status.RssAnon > 0 {
			addTo(&c.RSSAnonBytes, int64(status.RssAnon))
		}
	}
	if io, err := p.IO(); err == nil {
		addTo(&c.DiskBytes, int64(io.WriteBytes))
		addTo(&c.ReadBytes, int64(io.ReadBytes))
		addTo(&c.Syscalls, int64(io.SyscR+io.SyscW))
	}
}

// AddNode is AddProcess for a process that stores messages, whose share of the bill is shown.
func (c *Counters) AddNode(name string, pid int) {
	value := func(n *int64) int64 { return *cmp.Or(n, new(int64)) }
	cpu := value(c.CPUNanos)
	memory := value(c.RSSAnonBytes)
	c.AddProcess(pid)
	if c.CPUNanos != nil {
		c.Nodes = append(c.Nodes, results.NodeUse{Name: name, CPUS: seconds(*c.CPUNanos - cpu), MemoryBytes: value(c.RSSAnonBytes) - memory})
	}
}

// addCPU adds the CPU time of a process and of those that its first thread has started, as a wrapper script does.
func (c *Counters) addCPU(p procfs.Proc) {
	if stat, err := p.Stat(); err == nil {
		addTo(&c.CPUNanos, (int64(stat.UTime+stat.STime)+int64(stat.CUTime+stat.CSTime))*(1e9/ticksPerSecond))
	}
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", p.PID, p.PID)) // not every kernel lists them
	for text := range strings.FieldsSeq(string(children)) {
		pid, _ := strconv.Atoi(text) // there is no process 0
		if child, err := procfs.NewProc(pid); err == nil {
			c.addCPU(child)
		}
	}
}

// addTo adds n to an optional counter, and creates the counter if it is nil.
func addTo[T int64 | float64](p **T, n T) {
	if *p == nil {
		*p = new(T)
	}
	**p += n
}

// Package cpuquota reads how Linux limits the CPU time of this process and its children.
package cpuquota

import (
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/prometheus/procfs"
)

// Counts has the periods of a quota so far, and those in which it has stopped its processes. Both are 0 without a quota.
type Counts struct{ Periods, Throttled int64 }

// Read returns the counts of the nearest control group with a quota.
func Read() Counts {
	for _, file := range files() {
		if c := readCounts(file); c.Periods > 0 {
			return c
		}
	}
	return Counts{}
}

func readCounts(file string) (c Counts) {
	text, _ := os.ReadFile(file) // no quota then
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, _ := strconv.ParseInt(value, 10, 64) // the kernel writes a number
		switch name {
		case "nr_periods":
			c.Periods = n
		case "nr_throttled":
			c.Throttled = n
		}
	}
	return c
}

// files lists the statistics of this process's control group and of those above it.
var files = sync.OnceValue(func() (all []string) {
	self, err := procfs.Self()
	if err != nil {
		return nil
	}
	groups, _ := self.Cgroups() // none then
	for _, g := range groups {
		root := "/sys/fs/cgroup"
		if slices.Contains(g.Controllers, "cpu") {
			root += "/cpu"
		} else if g.HierarchyID != 0 {
			continue
		}
		for dir := path.Join(root, path.Clean("/"+g.Path)); len(dir) >= len(root); dir = path.Dir(dir) {
			if _, err := os.Stat(dir + "/cpu.stat"); err == nil {
				all = append(all, dir+"/cpu.stat")
			}
		}
	}
	return all
})

// Cores returns the numbers of the cores on which this process may run.
var Cores = sync.OnceValue(func() []uint64 {
	self, err := procfs.Self()
	if err != nil {
		return nil
	}
	status, _ := self.NewStatus() // none then
	return status.CpusAllowedList
})

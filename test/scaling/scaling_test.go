//go:build drills

package scaling

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/olekukonko/tablewriter"
	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
	"rmq/replication/modes"
)

const factor = 100

// work is how much a call has to do.
type work int

const (
	one work = 1      // the same in both worlds
	all work = factor // it reads or changes all of something
)

// cost is what one call has taken, in its own process and in the servers.
type cost struct {
	cpu   time.Duration
	bytes int64 // read and written, from files and sockets
	syncs int64
}

func (c cost) minus(d cost) cost { return cost{c.cpu - d.cpu, c.bytes - d.bytes, c.syncs - d.syncs} }

// row is one call in both worlds.
type row struct {
	name         string
	work         work
	small, large cost
}

// excess returns how much faster than its work the cost of a call grows. Costs below a floor are noise.
func (r *row) excess() float64 {
	grows := func(small, large, floor int64) float64 {
		return float64(max(large, floor)) / float64(max(small, floor))
	}
	cpu := grows(int64(r.small.cpu), int64(r.large.cpu), int64(2*time.Millisecond)) / float64(r.work)
	bytes := grows(r.small.bytes, r.large.bytes, 256<<10) / float64(r.work)
	return max(cpu, bytes, grows(r.small.syncs, r.large.syncs, 10)) // many changes can share their syncs
}

// BenchmarkScaling prints the rows, the worst first. RMQ_CELLS selects them by a regular expression.
func BenchmarkScaling(b *testing.B) {
	only := regexp.MustCompile(os.Getenv("RMQ_CELLS"))
	var rows []*row
	for _, scale := range []int{1, factor} {
		next := 0
		build := func(spec cluster.Spec) *world {
			w := newWorld(b, scale, spec)
			w.time = func(name string, does work, call func()) {
				if !only.MatchString(name) {
					return
				}
				c := w.measure(call)
				if scale == 1 {
					rows = append(rows, &row{name: name, work: does, small: c})
					return
				}
				rows[next].large = c
				next++
			}
			return w
		}
		w := build(cluster.Spec{})
		w.pages()
		w.clientCalls()
		w.commands()
		w.offlineTools()
		w.migration()
		w.libraryCalls()
		build(cluster.Spec{Repl: modes.Raft}).raftCommands()
		build(cluster.Spec{Repl: modes.Sync}).pairCommands()
		build(cluster.Spec{Conf: bucketKeys(b.TempDir())}).bucketCommands()
	}

	slices.SortStableFunc(rows, func(a, b *row) int { return cmp.Compare(b.excess(), a.excess()) })
	table := tablewriter.NewWriter(os.Stdout)
	table.Header("call", "work", "excess", "CPU ms", "large", "KiB", "large", "syncs", "large")
	for _, r := range rows {
		ms := func(c cost) string { return fmt.Sprintf("%.1f", c.cpu.Seconds()*1000) }
		require.NoError(b, table.Append(fmt.Sprintf("%.56s", r.name), fmt.Sprint("×", r.work), fmt.Sprintf("%.1f", r.excess()),
			ms(r.small), ms(r.large), r.small.bytes>>10, r.large.bytes>>10, r.small.syncs, r.large.syncs))
	}
	require.NoError(b, table.Render())
}

// measure returns the cost of a call.
func (w *world) measure(call func()) cost {
	syncs := w.syncs()
	before := w.spent()
	call()
	c := w.spent().minus(before)
	c.syncs = w.syncs() - syncs
	return c
}

// spent returns the cost so far of this process, of its children that have ended, and of the servers.
func (w *world) spent() (c cost) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		require.NoError(w.b, syscall.Getrusage(who, &u))
		c.cpu += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	for _, pid := range append(w.servers(), os.Getpid()) {
		io := fields(fmt.Sprintf("/proc/%d/io", pid))
		c.bytes += io[1] + io[3]
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, name := range threads {
			if f := fields(name); pid != os.Getpid() && len(f) > 0 {
				c.cpu += time.Duration(f[0])
			}
		}
	}
	return c
}

// fields returns the words of a file as numbers, 0 for those that are none.
func fields(name string) (numbers []int64) {
	text, _ := os.ReadFile(name) // a thread may have ended
	for word := range strings.FieldsSeq(string(text)) {
		n, _ := strconv.ParseInt(word, 10, 64)
		numbers = append(numbers, n)
	}
	return numbers
}

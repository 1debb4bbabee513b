package harness

import (
	"cmp"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"rmq/internal/base/host"
	"rmq/internal/base/vfs"
	"rmq/internal/measure/cpuquota"
	"rmq/internal/measure/diskstats"
)

// hostCPU returns the times of the cores that this process may use from /proc/stat, in seconds; nil where they are missing.
func hostCPU() (busy, steal *float64) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, nil
	}
	stat, err := fs.Stat()
	if err != nil {
		return nil, nil
	}
	if runtime.NumCPU() >= len(stat.CPU) {
		return busyAndSteal(stat.CPUTotal)
	}
	busy = new(0.0)
	steal = new(0.0)
	for _, core := range cpuquota.Cores() {
		b, s := busyAndSteal(stat.CPU[int64(core)])
		busy = sum(busy, b)
		steal = sum(steal, s)
	}
	return busy, steal
}

// busyAndSteal is hostCPU for the given times.
func busyAndSteal(t procfs.CPUStat) (busy, steal *float64) {
	return new(t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ), new(t.Steal)
}

// meminfo returns /proc/meminfo; all fields are nil if it cannot be read.
func meminfo() procfs.Meminfo {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return procfs.Meminfo{}
	}
	m, _ := fs.Meminfo() // empty after an error
	return m
}

// signed converts an optional counter.
func signed(n *uint64) *int64 {
	if n == nil {
		return nil
	}
	return new(int64(*n))
}

// MemoryAvailable returns the bytes that programs can use without swapping; nil if the kernel does not report them.
func MemoryAvailable() *int64 {
	return signed(meminfo().MemAvailableBytes)
}

// dirtyBytes returns the bytes in the page cache that are not on any disk yet.
func dirtyBytes() *int64 {
	return signed(meminfo().DirtyBytes)
}

// ownIO returns the bytes that this process dirtied or wrote, less those whose write-back was cancelled, and those that it read
// from a disk.
func ownIO() (written, read *int64) {
	self, err := procfs.Self()
	if err != nil {
		return nil, nil
	}
	io, err := self.IO()
	if err != nil {
		return nil, nil
	}
	return diff(&io.CancelledWriteBytes, signed(&io.WriteBytes)), signed(&io.ReadBytes)
}

// waitedForCPU returns the seconds for which the threads of this process were runnable and had no core; nil if the kernel
// does not count them.
func waitedForCPU() (sum *float64) {
	threads, _ := os.ReadDir("/proc/self/task") // other systems have none
	var buf [64]byte
	for _, thread := range threads {
		// procfs reads this file only for whole processes, and os.ReadFile makes three times the calls. They delay the load.
		fd, err := syscall.Open("/proc/self/task/"+thread.Name()+"/schedstat", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		if err != nil {
			continue // the thread has ended
		}
		n, _ := syscall.Read(fd, buf[:]) // likewise
		_ = syscall.Close(fd)            // it was only read
		if fields := strings.Fields(string(buf[:max(0, n)])); len(fields) > 1 {
			waited, _ := strconv.ParseInt(fields[1], 10, 64) // the kernel writes a number
			sum = cmp.Or(sum, new(0.0))
			*sum += seconds(waited)
		}
	}
	return sum
}

// swapPages returns the pages that the host has swapped in and out since it booted; nil if they are not reported.
func swapPages() *int64 {
	// procfs has no parser for this file.
	b, err := os.ReadFile("/proc/vmstat")
	if err != nil {
		return nil
	}
	text := string(b)
	in := fieldOf(text, "pswpin")
	out := fieldOf(text, "pswpout")
	if in == nil || out == nil {
		return nil
	}
	return new(*in + *out)
}

// fieldOf reads a "name 123" line of /proc/vmstat; nil if there is none.
func fieldOf(text, name string) *int64 {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, " ")
		if key != name {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil {
			return nil
		}
		return &n
	}
	return nil
}

// cpuMHz returns the frequency of the first core; nil if the host does not report it, like most virtual ones.
func cpuMHz() *float64 {
	b, err := os.ReadFile("/sys/devices/system/cpu/cpu0/cpufreq/scaling_cur_freq")
	if err != nil {
		return nil
	}
	v, err := strconv.ParseFloat(strings.TrimSpace(string(b)), 64)
	if err != nil || v <= 0 {
		return nil
	}
	return new(v / 1000)
}

// rssBytes returns the resident memory of this process; 0 if it is unknown.
func rssBytes() int64 {
	self, err := procfs.Self()
	if err != nil {
		return 0
	}
	statm, err := self.Statm()
	if err != nil {
		return 0
	}
	return int64(statm.ResidentBytes())
}

// freeSpace returns the space that an ordinary user can still write below dir, and its share of the file system.
func freeSpace(dir string) (bytes int64, frac *float64) {
	u, err := vfs.OS.Usage(dir)
	if err != nil || u.Total == 0 {
		return math.MaxInt64, nil
	}
	return u.Avail, new(float64(u.Avail) / float64(u.Total))
}

// snapshot is everything that is counted, at one moment.
type snapshot struct {
	at   int64 // ns of the part's clock
	wall time.Time

	procCPU    int64    // ns
	procWait   *float64 // seconds; see waitedForCPU
	hostCPU    *float64 // busy seconds of all cores
	steal      *float64 // seconds
	disk       diskstats.Counts
	ownWrites  *int64 // bytes
	ownReads   *int64 // bytes
	quota      cpuquota.Counts
	dirty      *int64 // bytes
	swap       *int64 // pages in and out
	mhz        *float64
	freeFrac   *float64 // free share of the file system
	rss        int64    // bytes
	ctx        int64    // context switches
	goroutines int
	allocB     uint64 // bytes allocated on the heap
	allocs     uint64 // objects allocated on the heap
	gcs        uint64
	pauses     *metrics.Float64Histogram
	target     Counters

	due, sent, acked int64 // messages of all workers
	stored           int64 // those of acked that have not failed
	consumed         int64 // by the slowest consumer group
}

var metricNames = []metrics.Sample{
	{Name: "/gc/heap/allocs:bytes"},
	{Name: "/gc/heap/allocs:objects"},
	{Name: "/gc/cycles/total:gc-cycles"},
	{Name: "/sched/pauses/total/gc:seconds"},
}

// takeSnapshot fills everything but the workers' counters.
func takeSnapshot(c *clock, d diskstats.Device, dir string, target func() Counters) snapshot {
	s := snapshot{
		at:         c.now(),
		wall:       time.Now(),
		procCPU:    processCPU(),
		procWait:   waitedForCPU(),
		disk:       d.Read(),
		quota:      cpuquota.Read(),
		dirty:      dirtyBytes(),
		swap:       swapPages(),
		mhz:        cpuMHz(),
		rss:        rssBytes(),
		goroutines: runtime.NumGoroutine(),
	}
	s.hostCPU, s.steal = hostCPU()
	s.ownWrites, s.ownReads = ownIO()
	_, s.freeFrac = freeSpace(dir)
	s.ctx = host.ContextSwitches()

	// The indexes below follow metricNames.
	ms := make([]metrics.Sample, len(metricNames))
	copy(ms, metricNames)
	metrics.Read(ms)
	if ms[0].Value.Kind() == metrics.KindUint64 {
		s.allocB = ms[0].Value.Uint64()
		s.allocs = ms[1].Value.Uint64()
		s.gcs = ms[2].Value.Uint64()
	}
	if ms[3].Value.Kind() == metrics.KindFloat64Histogram {
		s.pauses = ms[3].Value.Float64Histogram()
	}
	s.target = target()
	return s
}

// pausesBetween gives median and maximum of the GC pauses between two snapshots, in µs.
func pausesBetween(a, b *metrics.Float64Histogram) (p50, most float64) {
	if a == nil || b == nil || len(a.Counts) != len(b.Counts) {
		return 0, 0
	}
	var n, seen uint64
	for i := range b.Counts {
		n += b.Counts[i] - a.Counts[i]
	}

	for i := range b.Counts {
		d := b.Counts[i] - a.Counts[i]
		if d == 0 {
			continue
		}
		top := b.Buckets[i+1]
		if math.IsInf(top, 0) {
			top = b.Buckets[i]
		}
		seen += d
		if p50 == 0 && 2*seen >= n {
			p50 = top * 1e6
		}
		most = top * 1e6
	}
	return p50, most
}

// threadCPU is the CPU time of the calling thread in ns, 0 if not offered.
func threadCPU() int64 { return int64(host.ThreadCPU()) }

// processCPU is the CPU time of this process in ns, 0 if not offered.
func processCPU() int64 { return int64(host.ProcessCPU()) }

// monotonic is a time in ns that is comparable across the processes of a host.
func monotonic() int64 { return int64(host.Monotonic()) }

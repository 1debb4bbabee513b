package cluster

import (
	"strings"

	"github.com/prometheus/procfs"

	"rmq/internal/base/host"
)

// WarmUpNice is the priority of compiler threads under a load that is not measured. With that of the other threads they
// get a third of the CPU, and the warm-up takes several times as long.
const WarmUpNice = -15

// Compilers are the threads in which JVMs compile.
type Compilers []procfs.Proc

// WatchCompilers finds the compiler threads of processes, and sets their priority for the next load. A JVM adds threads
// only while these are busy.
func WatchCompilers(warmUp bool, pids ...int) (found Compilers) {
	nice := 0
	if warmUp {
		nice = WarmUpNice
	}
	for _, pid := range pids {
		threads, _ := procfs.AllThreads(pid) // none without /proc
		for _, t := range threads {
			if name, _ := t.Comm(); strings.Contains(name, " CompilerThre") { // the kernel cuts the name
				found = append(found, t)
				_ = host.SetNice(t.PID, nice) // without the privilege the warm-up only takes longer
			}
		}
	}
	return found
}

// Nanos returns the CPU time of the threads, nil if there are none.
func (cs Compilers) Nanos() *int64 {
	if len(cs) == 0 {
		return nil
	}
	var sum int64
	for _, t := range cs {
		if stat, err := t.Stat(); err == nil {
			sum += int64(stat.CPUTime() * 1e9)
		}
	}
	return &sum
}

package peer

import (
	"strings"

	"github.com/prometheus/procfs"

	"rmq/bench"
	"rmq/internal/host"
)

// warmUpNice is the priority of compiler threads under a load that is not measured. With that of the other threads they
// get a third of the CPU, and the warm-up takes several times as long.
const warmUpNice = -15

// compilers are the threads in which JVMs compile.
type compilers []procfs.Proc

// watchCompilers finds the compiler threads of the server, and sets their priority for the next load. A JVM adds threads
// only while these are busy.
func (s *Server) watchCompilers(warmUp bool) {
	nice := 0
	if warmUp {
		nice = warmUpNice
	}
	s.compilers = nil
	for _, pid := range s.pids() {
		threads, _ := procfs.AllThreads(pid) // none without /proc
		for _, t := range threads {
			if name, _ := t.Comm(); strings.Contains(name, " CompilerThre") { // the kernel cuts the name
				s.compilers = append(s.compilers, t)
				_ = host.SetNice(t.PID, nice) // without the privilege the warm-up only takes longer
			}
		}
	}
}

// count sets the CPU time of the threads in c.
func (cs compilers) count(c *bench.Counters) {
	if len(cs) == 0 {
		return
	}
	c.CompileNanos = new(int64)
	for _, t := range cs {
		if stat, err := t.Stat(); err == nil {
			*c.CompileNanos += int64(stat.CPUTime() * 1e9)
		}
	}
}

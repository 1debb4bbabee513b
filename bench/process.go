package bench

import "github.com/prometheus/procfs"

// ticksPerSecond is USER_HZ, the same on every Linux that Go runs on.
const ticksPerSecond = 100

// AddProcess adds the figures of a process from /proc to the counters of a target.
func (c *Counters) AddProcess(pid int) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return
	}
	if stat, err := p.Stat(); err == nil {
		addTo(&c.CPUNanos, int64(stat.UTime+stat.STime)*(1e9/ticksPerSecond))
	}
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
		addTo(&c.Syscalls, int64(io.SyscR+io.SyscW))
	}
}

// addTo adds n to an optional counter, and creates the counter if it is nil.
func addTo(p **int64, n int64) {
	if *p == nil {
		*p = new(int64)
	}
	**p += n
}

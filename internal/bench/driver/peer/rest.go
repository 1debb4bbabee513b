package peer

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/diskstats"
)

// keptDisk is the space that a plan reserves for the files of a frozen server, all nodes together.
const keptDisk = 1 << 30

// A JVM takes minutes to warm up again, so it may keep more files where the disk has room. Both are shares of the disk.
const (
	warmShare = 0.05
	leastFree = 0.2
)

// shrinkPatience bounds the wait for the files of removed topics to leave the disk.
const shrinkPatience = 5 * time.Second

// freeAside is the memory, in bytes, that must be left beside a frozen server, for the next group and for the page
// cache. Tests change it.
var freeAside int64 = 6 << 30

// allowance returns the bytes that the files of a frozen server may take.
func allowance(jit bool, diskBytes, freeBytes int64) int64 {
	if !jit || float64(freeBytes) < leastFree*float64(diskBytes) {
		return keptDisk
	}
	return max(keptDisk, int64(warmShare*float64(diskBytes)))
}

// rest freezes a server until its next load. It stops the server instead if that is too large to stay while others are
// measured, or was to be killed. The next load then starts a new one.
func (d *Driver) rest(s *Server, c harness.Config) error {
	if s == nil {
		return nil
	}
	if c.Kills() {
		return d.end(s)
	}
	if c.Again {
		s.freeze()
		return nil
	}

	free := harness.MemoryAvailable()
	if free != nil && *free < freeAside || !d.shrink(s) {
		return d.end(s)
	}
	s.freeze()
	return nil
}

// shrink waits for a server to delete the files of its last loads, and reports whether the rest may stay on the disk.
func (d *Driver) shrink(s *Server) bool {
	want := int64(keptDisk)
	if e, ok := d.System.(Expiring); ok && s.Retain == 0 {
		// Its topics share a log. Each node keeps the last segment, of up to 1 GiB, and an index.
		e.Expire(s)
		want = int64(s.Nodes) * keptDisk * 3 / 2
	}
	var size int64
	// The size decides, however the wait has ended.
	_ = s.again(context.Background(), shrinkPatience, func() error {
		if size = diskstats.FilesIn(s.Dir).Bytes(); size > want {
			return fmt.Errorf("%d bytes", size)
		}
		return nil
	})
	total, _, free, _ := host.Space(s.Dir) // a disk of unknown size has no room to spare
	return size <= allowance(d.JIT(), total, free)
}

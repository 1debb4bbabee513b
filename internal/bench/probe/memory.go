//go:build linux

package probe

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"rmq/internal/measure/results"
)

// measureMemory finds the cost of a copy: 1 KiB and 64 KiB inside the cache, and consecutive 1 KiB
// records into 256 MiB, as a log in memory would write them.
func (s *session) measureMemory(ctx context.Context, slice time.Duration) error {
	start := time.Now()
	// at returns the time at which a share of the slice is used up.
	at := func(share float64) time.Time {
		return start.Add(time.Duration(float64(slice) * share))
	}
	size := int(s.size(copyRangeBytes))
	const readWrite = unix.PROT_READ | unix.PROT_WRITE
	mapped, err := unix.Mmap(-1, 0, size, readWrite, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return err
	}
	defer func() {
		_ = unix.Munmap(mapped)
	}() // process memory: nothing to lose

	// Pages touched for the first time come from the host and are slow; touch them off the clock.
	touched := 0
	for touched == 0 || (touched < size && time.Now().Before(at(0.6)) && ctx.Err() == nil) {
		for end := touched + blockBytes; touched < end; touched += pageBytes {
			mapped[touched] = 1
		}
	}
	region := mapped[:touched]

	// The same bytes are copied again and again, so they stay in the cache.
	cached := []struct {
		name  string
		bytes int
		until time.Time
	}{
		{results.LimitMemcpy1K, 1 << 10, at(0.7)},
		{results.LimitMemcpy64K, 64 << 10, at(0.8)},
	}
	for _, c := range cached {
		dst, src := region[:c.bytes], s.block[:c.bytes]
		began := time.Now()
		now := began
		var n int64
		for n == 0 || (now.Before(c.until) && ctx.Err() == nil) {
			for range 1024 {
				copy(dst, src)
			}
			n += 1024
			now = time.Now()
		}
		s.add(results.Limit{
			Name:  c.name,
			Unit:  "B/s",
			Value: rate(n*int64(c.bytes), now.Sub(began)),
			N:     n,
		})
	}

	// Consecutive records go round the whole region.
	began := time.Now()
	now := began
	var n int64
	for off := 0; n == 0 || (now.Before(at(1)) && ctx.Err() == nil); now = time.Now() {
		for range 1024 {
			copy(region[off:off+recordBytes], s.block[off%blockBytes:])
			off += recordBytes
			if off == len(region) {
				off = 0
			}
		}
		n += 1024
	}
	s.add(results.Limit{
		Name:  results.LimitMemcpyRegion,
		Unit:  "msg/s",
		Value: rate(n, now.Sub(began)),
		N:     n,
	})
	return nil
}

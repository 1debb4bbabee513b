package health

import (
	"sync"
	"time"

	"rmq/internal/base/host"
)

// Counter turns a count of events into a state that ends. The zero value is usable. Safe for concurrent use.
type Counter struct {
	mu         sync.Mutex
	base, last int64
	grew       time.Time
}

// Growth takes the present total, and returns its growth since it last stayed the same for as long as quiet.
func (c *Counter) Growth(now time.Time, total int64, quiet time.Duration) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.grew) >= quiet {
		c.base = c.last
	}
	if total > c.last {
		c.last = total
		c.grew = now
	}
	return c.last - c.base
}

// maxSkew is far more than synchronised clocks differ by.
const maxSkew = 2 * time.Second

// Skew returns a condition if a clock certainly differs from that of other. margin is the error of the measurement.
func Skew(ahead, margin time.Duration, other string) []Condition {
	if ahead.Abs() <= maxSkew+margin {
		return nil
	}
	side := "ahead of"
	if ahead < 0 {
		side = "behind"
	}
	return []Condition{ClockSkew.New("the clock is %v %s that of %s", ahead.Abs().Round(time.Second), side, other)}
}

// The shares of descriptors in use, in percent, at which conditions begin. A full process has a few free ones whenever
// it has just closed a file.
const (
	lowDescriptors  = 80
	fullDescriptors = 98
)

// Descriptors returns a condition if this process is short of file descriptors.
func Descriptors() []Condition {
	percent, limit := host.DescriptorsUsed(lowDescriptors)
	if percent == 0 {
		return nil
	}
	kind := DescriptorsLow
	if percent >= fullDescriptors {
		kind = ConnectionsFull
	}
	return []Condition{kind.New("connections and files use %d %% of the %d file descriptors that are open to clients", percent, limit)}
}

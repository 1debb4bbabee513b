package stats

import (
	"sync"
	"sync/atomic"
	"time"
)

// Meter counts calls, their items and the items' size, and remembers the last minute, hour and day
// (org.apache.rocketmq.common.stats.StatsItem). Adding takes no lock. Safe for concurrent use.
type Meter struct {
	Calls atomic.Int64
	nums  atomic.Int64 // items, such as messages
	size  atomic.Int64 // the size of the items

	mu     sync.Mutex // guards the windows
	minute meterWindow
	hour   meterWindow
	day    meterWindow
}

// Add counts one call.
func (m *Meter) Add(nums, size int64) {
	m.Calls.Add(1)
	m.nums.Add(nums)
	m.size.Add(size)
}

// Nums returns the count since the start.
func (m *Meter) Nums() int64 { return m.nums.Load() }

// Size returns the size since the start.
func (m *Meter) Size() int64 { return m.size.Load() }

// meterSample has the counts of a meter at one moment.
type meterSample struct {
	at    int64 // Unix milliseconds
	calls int64
	nums  int64
	size  int64
}

// counts returns the current counts as a sample.
func (m *Meter) counts(now time.Time) meterSample {
	return meterSample{
		at:    now.UnixMilli(),
		calls: m.Calls.Load(),
		nums:  m.nums.Load(),
		size:  m.size.Load(),
	}
}

// meterWindow holds the newest samples, oldest first.
type meterWindow []meterSample

// sample is called every 10 s; tick counts the calls. The hour gets a sample every 10 minutes, the day every hour.
func (m *Meter) sample(tick int64, now time.Time) {
	s := m.counts(now)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.minute.push(s, time.Minute)
	if tick%60 == 0 || len(m.hour) == 0 {
		m.hour.push(s, time.Hour)
	}
	if tick%360 == 0 || len(m.day) == 0 {
		m.day.push(s, 24*time.Hour)
	}
}

// start begins the windows with the current counts.
func (m *Meter) start(now time.Time) {
	m.sample(0, now)
}

// push adds a sample and drops those from before the window, but never the new one. If there was no call within the
// window, one sample is enough.
func (w *meterWindow) push(s meterSample, length time.Duration) {
	all := append(*w, s)
	old := 0
	for old+1 < len(all) && s.at-all[old].at > length.Milliseconds() {
		old++
	}
	if all[old].calls == s.calls {
		old = len(all) - 1
	}
	*w = append(all[:0], all[old:]...)
}

// Stat summarizes one window of a meter.
type Stat struct {
	Sum   int64
	TPS   float64 // Sum per second
	AvgPT float64 // Sum per call
}

// View summarizes the last minute, hour and day up to now: the sizes if sizes is set, else the items.
func (m *Meter) View(now time.Time, sizes bool) (minute, hour, day Stat) {
	last := m.counts(now)
	m.mu.Lock()
	defer m.mu.Unlock()
	minute = m.minute.stat(last, sizes)
	hour = m.hour.stat(last, sizes)
	day = m.day.stat(last, sizes)
	return minute, hour, day
}

// shortestWindow is the least time that a rate is taken over. One message in a window that has just begun is no burst.
const shortestWindow = 10 * time.Second

// stat summarizes the window from its first sample to last.
func (w meterWindow) stat(last meterSample, sizes bool) (s Stat) {
	if len(w) == 0 {
		return s
	}
	first := w[0]
	s.Sum = last.nums - first.nums
	if sizes {
		s.Sum = last.size - first.size
	}
	s.TPS = float64(s.Sum) / max(time.Duration(last.at-first.at)*time.Millisecond, shortestWindow).Seconds()
	if n := last.calls - first.calls; n > 0 {
		s.AvgPT = float64(s.Sum) / float64(n)
	}
	return s
}

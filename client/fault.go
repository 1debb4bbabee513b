package client

import (
	"sync"
	"sync/atomic"
	"time"
)

// faultTable keeps producers away from brokers that were slow or failed, for a time that grows with
// how slow they were (org.apache.rocketmq.client.latency.MQFaultStrategy). Safe for concurrent use.
type faultTable struct {
	filled atomic.Bool // until has entries; otherwise a send needs neither mu nor the clock

	mu    sync.Mutex
	until map[string]time.Time // broker name → end of the time for which it is avoided
}

// faultSteps is the Java client's table: a broker with at least this latency is avoided for this long.
var faultSteps = [...]struct{ latency, away time.Duration }{
	{15 * time.Second, 30 * time.Second},
	{5 * time.Second, 10 * time.Second},
	{3 * time.Second, 6 * time.Second},
	{1800 * time.Millisecond, 5 * time.Second},
	{550 * time.Millisecond, 2 * time.Second},
}

// failureLatency is the latency that a send without an answer counts as.
const failureLatency = 10 * time.Second

// note records the latency of a send. A fast one makes the broker usable again at once.
func (f *faultTable) note(brokerName string, latency time.Duration, now time.Time) {
	for _, s := range faultSteps {
		if latency >= s.latency {
			f.mu.Lock()
			if f.until == nil {
				f.until = map[string]time.Time{}
			}
			f.until[brokerName] = now.Add(s.away)
			f.filled.Store(true)
			f.mu.Unlock()
			return
		}
	}
	f.mu.Lock()
	delete(f.until, brokerName)
	f.filled.Store(len(f.until) > 0)
	f.mu.Unlock()
}

// usable reports whether the broker is not being avoided at now.
func (f *faultTable) usable(brokerName string, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !now.Before(f.until[brokerName])
}

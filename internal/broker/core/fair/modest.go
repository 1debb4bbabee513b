package fair

import "time"

const (
	// A sender becomes modest after so many small batches in a row, at no more than this rate.
	modestBatches        = 8
	modestBytesPerSecond = 4 << 20

	// It stays so while it exceeds that rate by no more than modestBurst, and has little in flight once in modestTime.
	modestBurst = 250 * time.Millisecond
	modestTime  = 3 * time.Second
)

// modesty finds a producer that sends at its own pace, not as fast as the responses allow.
//
// A short stall leaves such a producer with much in flight. If it then took turns with many bulk connections, its share
// could be below its rate, and it would never catch up. So modesty is harder to lose than to gain.
type modesty struct {
	run     int           // small batches in a row, up to modestBatches
	paid    time.Duration // when the bytes so far will have been sent at the modest rate
	modest  bool
	lightAt time.Duration // when it last had little in flight
}

// add counts a batch, with which the sender has inFlight bytes in the store, and reports whether the sender is modest.
func (m *modesty) add(bytes, inFlight int64, small bool, now time.Duration) bool {
	cost := time.Duration(bytes) * (time.Second / modestBytesPerSecond)
	if m.modest {
		if inFlight <= maxLightBytes {
			m.lightAt = now
		}
		m.paid = max(m.paid, now) + cost
		if m.paid-now > modestBurst || now-m.lightAt > modestTime {
			*m = modesty{}
		}
		return m.modest
	}

	if !small {
		m.run = 0
		return false
	}
	if m.run == 0 {
		m.paid = now
	}
	m.run = min(m.run+1, modestBatches)
	m.paid += cost
	m.modest = m.run == modestBatches && m.paid <= now
	m.lightAt = now
	return m.modest
}

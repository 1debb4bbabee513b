package gather

import "time"

const (
	// After futileYields in a row without a record, only one in probeEvery is made. So a lone producer hardly pays for them.
	futileYields = 16
	probeEvery   = 128

	// A yield may take fairYield, and fairRecord for each record that it brings. The rest has gone to other work.
	fairYield  = 200 * time.Microsecond
	fairRecord = 20 * time.Microsecond
	// Other work gets one part in lostShare of the time, and lostBurst at once.
	lostShare = 32
	lostBurst = 20 * time.Millisecond
)

// yielder decides whether one kind of yield is worth making. Beside busy goroutines or processes each would cost a time slice.
type yielder struct {
	futile int       // calls since the last one that brought a record
	paidAt time.Time // when the time that was lost so far is within its share
}

// try calls yield, which returns the records that have come meanwhile, and reports whether any have.
func (y *yielder) try(yield func() int64) bool {
	if y.futile++; y.futile > futileYields && y.futile%probeEvery != 0 {
		return false
	}
	began := time.Now()
	if y.paidAt.Sub(began) > lostShare*lostBurst {
		return false
	}
	records := yield()
	if lost := time.Since(began) - fairYield - time.Duration(records)*fairRecord; lost > 0 {
		if y.paidAt.Before(began) {
			y.paidAt = began
		}
		y.paidAt = y.paidAt.Add(lostShare * min(lost, lostBurst)) // a longer one was a pause of the machine
	}
	if records > 0 {
		y.futile = 0
	}
	return records > 0
}

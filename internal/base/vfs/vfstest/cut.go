package vfstest

import "math/rand/v2"

// SectorBytes is the unit that a device writes whole or not at all.
const SectorBytes = 512

// Cut is the model of a power cut: it decides which changes that were not synced have reached the disk.
// [Heap.CrashImage] applies its decisions to memory, package powercut to real files.
//
//	a sector            has its durable or its present bytes
//	a file              has its durable or its present length; one between, if writes made it longer
//	directory changes   any subset, applied in order
//
// Callers number their changes from 1, in the order in which they were made.
// Equal seeds and equal calls give equal decisions. It is not safe for concurrent use.
type Cut struct {
	rng *rand.Rand
	// ordered is set if the disk has written the changes up to until, and no other.
	ordered bool
	until   uint64
	// byPage is set if the disk writes three pages in four whole or not at all.
	byPage bool
}

// newScatteredCut returns a cut that decides each sector and each name by itself, and so needs no numbers of changes.
func newScatteredCut(seed uint64) *Cut {
	source := rand.NewPCG(seed, 0x9e3779b97f4a7c15)
	return &Cut{rng: rand.New(source)}
}

// NewCut draws a cut of the changes 1 to last. One time in four none of them survives, one time in four
// all up to some moment do; otherwise each page and each name is decided by itself.
func NewCut(seed, last uint64) *Cut {
	c := newScatteredCut(seed)
	c.byPage = true
	switch c.rng.IntN(4) {
	case 0:
		c.ordered = true
	case 1:
		c.ordered = true
		c.until = c.rng.Uint64N(last + 1)
	}
	return c
}

// Keeps decides whether a change has reached the disk.
func (c *Cut) Keeps(change uint64) bool {
	if c.ordered {
		return change <= c.until
	}
	return c.rng.IntN(2) == 1
}

// Page decides one page, whose first sector was changed by first. Call the result once for each changed sector:
// it reports whether that sector has its present bytes.
func (c *Cut) Page(first uint64) (keeps func(change uint64) bool) {
	if !c.byPage || c.rng.IntN(4) == 0 {
		return c.Keeps
	}
	whole := c.Keeps(first)
	return func(uint64) bool { return whole }
}

// Length decides the length of a file that a change has taken from durable to present.
// If writes made it longer, step is positive, and the file may also end between the two at a multiple of step.
func (c *Cut) Length(change uint64, durable, present, step int64) int64 {
	if durable == present {
		return present
	}
	if c.ordered && c.Keeps(change) {
		return present
	}
	switch draw := c.rng.IntN(3); {
	case draw == 1 && step > 0 && present > durable:
		between := durable + c.rng.Int64N(present-durable)
		roundedUp := (between + step - 1) / step * step
		return min(present, roundedUp)
	case draw == 0 || c.ordered:
		return durable
	default:
		return present
	}
}

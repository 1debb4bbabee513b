package sendtime

import (
	"math/bits"
	"slices"
)

const (
	bandBits = 5  // a band is at most 1/32 wider than its lowest latency
	topBits  = 42 // latencies above 73 minutes share the last band
)

// Band sums up the sends of about the same latency.
type Band struct {
	Sends   int64
	Latency int64
	Parts   Parts
}

func (b *Band) add(sends, latency int64, parts *Parts) {
	b.Sends += sends
	b.Latency += latency
	for i, ns := range parts {
		b.Parts[i] += ns
	}
}

// scaled returns the sums of n of the band's sends.
func (b *Band) scaled(n int64) Band {
	if b.Sends == 0 {
		return Band{}
	}
	some := Band{Sends: n, Latency: b.Latency / b.Sends * n}
	for i, ns := range b.Parts {
		some.Parts[i] = ns / b.Sends * n
	}
	return some
}

// Spectrum sums up the parts of sends by their latency. Histograms of the parts could not show which of them the slow
// sends had.
type Spectrum []Band

// NewSpectrum returns one without sends.
func NewSpectrum() Spectrum {
	return make(Spectrum, (topBits-bandBits+1)<<bandBits)
}

// Add counts one send.
func (s Spectrum) Add(latency int64, parts *Parts) { s.AddEqual(1, latency, parts) }

// AddEqual adds n sends of one latency. parts is their sum.
func (s Spectrum) AddEqual(n, latency int64, parts *Parts) {
	v := uint64(min(max(latency, 0), 1<<topBits-1))
	shift := max(0, bits.Len64(v)-bandBits-1)
	s[shift<<bandBits+int(v>>shift)].add(n, n*latency, parts)
}

// Merge adds the sends of other, which may be nil.
func (s Spectrum) Merge(other Spectrum) {
	for i, b := range other {
		s[i].add(b.Sends, b.Latency, &b.Parts)
	}
}

func (s Spectrum) sends() (n int64) {
	for i := range s {
		n += s[i].Sends
	}
	return n
}

// Median returns the mean send of the band that has the median latency.
func (s Spectrum) Median() Band {
	left := (s.sends() + 1) / 2
	for _, b := range s {
		if left -= b.Sends; left <= 0 {
			return b.scaled(1)
		}
	}
	return Band{}
}

// SlowestPercent returns the mean send of the slowest percent.
func (s Spectrum) SlowestPercent() Band {
	want := (s.sends() + 99) / 100
	var sum Band
	for _, b := range slices.Backward(s) {
		some := b.scaled(min(b.Sends, want-sum.Sends))
		sum.add(some.Sends, some.Latency, &some.Parts)
	}
	return sum.scaled(1)
}

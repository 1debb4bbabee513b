package shape

import (
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

// Sizes is a mix of body sizes.
type Sizes []SizeRange

// SizeRange is a part of a mix, in which all sizes are equally likely.
type SizeRange struct {
	Low, High int // bytes, both included
	Weight    float64
}

// IsCompound reports whether a level has several parts or a range, as mixes and stages do.
func IsCompound(text string) bool {
	text = strings.ReplaceAll(strings.ToLower(text), "e+", "e") // 1e+6 is one number
	return strings.LastIndexAny(text, "+:") > 0 || strings.Contains(text, "..")
}

// ends splits "A..B". Both ends of "A" are A.
func ends(text string) (from, to string) {
	if from, to, ok := strings.Cut(text, ".."); ok {
		return from, to
	}
	return text, text
}

var errSizes = errors.New("is not a mix of sizes: join sizes or rising ranges by +, each with a weight above 0, such as 100B:9+4KiB..64KiB:1")

// ParseSizes reads "100B:9+4KiB..64KiB:1". A missing weight is 1. The error continues a sentence about the text.
func ParseSizes(text string) (mix Sizes, _ error) {
	for part := range strings.SplitSeq(text, "+") {
		sizes, weightText, weighted := strings.Cut(part, ":")
		weight := 1.0
		if weighted {
			weight, _ = strconv.ParseFloat(strings.TrimSuffix(weightText, "%"), 64) // 0 is rejected too
		}
		from, to := ends(sizes)
		low, lowErr := config.ParseSize(from)
		high, highErr := config.ParseSize(to)
		valid := low >= 0 && low <= high && high < math.MaxInt32 && weight > 0 && weight < 1e18
		if lowErr != nil || highErr != nil || !valid {
			return nil, errSizes
		}
		mix = append(mix, SizeRange{Low: int(low), High: int(high), Weight: weight})
	}
	return mix, nil
}

func (s Sizes) weight() (sum float64) {
	for _, r := range s {
		sum += r.Weight
	}
	return sum
}

// Describe implements [Shape].
func (s Sizes) Describe(o *Outline) {
	o.MinSize = math.MaxInt
	o.MaxSize = 0
	var sum float64
	for _, r := range s {
		o.MinSize = min(o.MinSize, r.Low)
		o.MaxSize = max(o.MaxSize, r.High)
		sum += r.Weight * float64(r.Low+r.High) / 2
	}
	o.MeanSize = max(1, int(math.Round(sum/s.weight())))
}

// Apply implements [Shape].
func (s Sizes) Apply(from Source, p Part) (Source, error) {
	return &mixed{Source: from, mix: s, weight: s.weight(), rng: rand.New(rand.NewPCG(p.Seed, 0x73697a6573))}, nil
}

// mixed draws the size of each message.
type mixed struct {
	Source
	mix    Sizes
	weight float64
	rng    *rand.Rand
}

func (s *mixed) Next(m *Message) error {
	err := s.Source.Next(m)
	left := s.rng.Float64() * s.weight
	var r SizeRange
	for _, r = range s.mix {
		if left -= r.Weight; left < 0 {
			break
		}
	}
	m.SizeBytes = r.Low + s.rng.IntN(r.High-r.Low+1)
	return err
}

package harness

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"strconv"
	"strings"

	"rmq/internal/measure/factor"
)

// chooser picks the topic and the queue of the next message. One per worker.
type chooser struct {
	rng    *rand.PCG
	topics uint64
	queues uint64
	rr     bool   // round robin
	next   uint64 // position of the round robin

	// Alias tables of the zipf choice (Walker 1977): one draw, one comparison. Both are nil for the other choices.
	prob  []uint64 // the chance that a column yields its own topic, scaled to 1<<32
	alias []uint32 // the topic that it yields otherwise
}

// newChooser reads "uniform", "rr" or "zipf:<exponent>".
func newChooser(keys string, topics, queues int, seed uint64) (*chooser, error) {
	c := &chooser{
		rng:    rand.NewPCG(seed, 0x746f70696373),
		topics: uint64(topics),
		queues: uint64(queues),
	}
	kind, arg, _ := strings.Cut(keys, ":")
	switch {
	case keys == "" || keys == "uniform":
		return c, nil
	case keys == "rr":
		c.rr = true
		return c, nil
	case kind == "zipf":
		s := 0.99
		if arg != "" {
			var err error
			s, err = strconv.ParseFloat(arg, 64)
			if err != nil || !(s > 0) || s > 10 {
				return nil, fmt.Errorf("--keys=%s has no usable exponent: use zipf:0.99", keys)
			}
		}
		if topics > 0 && topics <= factor.MaxTopics {
			c.makeAlias(topics, s)
		}
		return c, nil
	}
	return nil, fmt.Errorf("--keys=%s is unknown: use uniform, rr or zipf:0.99", keys)
}

// makeAlias builds the alias tables for a zipf distribution with exponent s over n topics.
func (c *chooser) makeAlias(n int, s float64) {
	weights := make([]float64, n)
	var sum float64
	for i := range weights {
		weights[i] = math.Pow(float64(i+1), -s)
		sum += weights[i]
	}

	c.prob = make([]uint64, n)
	c.alias = make([]uint32, n)

	// Scale the weights to an average of 1, and separate the topics below it from the rest.
	var small, large []int
	for i := range weights {
		weights[i] *= float64(n) / sum
		if weights[i] < 1 {
			small = append(small, i)
		} else {
			large = append(large, i)
		}
	}

	// Vose's alias method: each topic below the average is filled up by one above it. A draw then costs one random
	// number, however many topics there are.
	for len(small) > 0 && len(large) > 0 {
		l := small[len(small)-1]
		g := large[len(large)-1]
		small = small[:len(small)-1]
		c.prob[l] = uint64(weights[l] * (1 << 32))
		c.alias[l] = uint32(g)
		weights[g] -= 1 - weights[l]
		if weights[g] < 1 {
			large = large[:len(large)-1]
			small = append(small, g)
		}
	}

	// The remaining topics differ from the average only by rounding.
	for _, i := range append(small, large...) {
		c.prob[i] = 1 << 32
		c.alias[i] = uint32(i)
	}
}

// pick returns a topic's index and a queue.
func (c *chooser) pick() (topic int, queue int32) {
	if c.rr {
		n := c.next
		c.next++
		return int(n % c.topics), int32(n / c.topics % c.queues)
	}

	x := c.rng.Uint64()
	if c.prob == nil {
		i, _ := bits.Mul64(x, c.topics*c.queues)
		if c.topics == 1 {
			return 0, int32(i) // without a division
		}
		return int(i / c.queues), int32(i % c.queues)
	}

	// One product gives both the column of the table (high word) and the fraction to compare (low word).
	i, frac := bits.Mul64(x, c.topics)
	if frac>>32 >= c.prob[i] {
		i = uint64(c.alias[i])
	}
	q, _ := bits.Mul64(c.rng.Uint64(), c.queues)
	return int(i), int32(q)
}

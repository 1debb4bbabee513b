// Package shape gives a load its shape: the due time, size, topic, queue and producer of each message.
//
// A plain load has one size and one rate. A [Shape] takes the [Source] of such a load and changes its messages, so
// shapes combine. A new one is a file here, and the field Shape of a row in the table of package factor.
//
// Files: sizes mixes sizes, stages has ramps and bursts, and trace replays a file.
package shape

import (
	"time"

	"rmq/internal/measure/traffic"
)

// Message is one message of a load. Its time counts from the start of the warm-up.
type Message = traffic.Message

// Never is the time of every message after the last.
const Never = time.Duration(1) << 62

// Source yields the messages of one worker. Their times never fall, and do not depend on when Next is called: two sources
// that were made alike yield the same. Not for concurrent use.
type Source interface {
	// Next sets the fields of m that the source decides, without an allocation. Returning a copy would slow plain loads.
	Next(m *Message) error
	Close()
}

// Shape changes the messages of a load. Safe for concurrent use.
type Shape interface {
	// Describe sets the fields of an outline that the shape decides.
	Describe(o *Outline)
	// Apply returns the changed messages of from, which it takes over.
	Apply(from Source, p Part) (Source, error)
}

// Part is the measurement that a source is made for.
type Part struct {
	PerS     float64 // the mean rate of an open loop; 0: times are ignored, and the source must not end
	Warmup   time.Duration
	Duration time.Duration
	Topics   int
	Seed     uint64 // of the worker
}

// Outline has the facts about a load that are known beforehand. The zero value is a plain load.
type Outline struct {
	// Bytes of a body; MeanSize is 0 if no shape decides them.
	MinSize, MeanSize, MaxSize int

	PerS  float64       // the mean of a rate that varies
	Cycle time.Duration // after which that rate repeats; 0: it does not

	// Messages counts those of a recorded load. It has one source, no warm-up, and names its producers.
	Messages int64
}

// Sized reports whether each message has a size of its own.
func (o Outline) Sized() bool { return o.MeanSize > 0 }

// Uneven reports whether the rate varies.
func (o Outline) Uneven() bool { return o.PerS > 0 }

// Recorded reports whether the load is a fixed list of messages.
func (o Outline) Recorded() bool { return o.Messages > 0 }

// Package trace extracts the traffic of producers from a commit log. See docs/reference/format/trace.md.
package trace

import (
	"context"
	"io"
	"time"

	"rmq/engine/storetool"
	"rmq/internal/measure/traffic"
	"rmq/message"
)

// Report describes a trace that was written.
type Report struct {
	Messages  int64
	Topics    int
	Producers int
	First     time.Time     // the store time of the first message
	Span      time.Duration // from there to the last
	Peak      int64         // the most messages in one second
	PeakAt    time.Time     // the store time of the first of them

	BrokerRecords int64 // left out
	SkippedBytes  int64 // of corrupt ranges
}

// Write writes the trace of a store to w. from and to are as for [storetool.Scan], and so are the errors.
func Write(ctx context.Context, w io.Writer, store storetool.Options, from, to time.Time) (Report, error) {
	t := &tracer{rows: traffic.NewWriter(w), topics: numbering{}, producers: numbering{}}
	skipped, err := storetool.Scan(ctx, store, from, to, t.add)
	if err != nil {
		return Report{}, err
	}
	t.SkippedBytes = skipped
	t.Topics = len(t.topics)
	t.Producers = len(t.producers)
	return t.Report, t.rows.Flush()
}

// numbering replaces names by numbers, in the order of their appearance.
type numbering map[string]int

func (n numbering) of(name []byte) int {
	number, known := n[string(name)]
	if !known {
		number = len(n)
		n[string(name)] = number
	}
	return number
}

type tracer struct {
	Report
	rows      *traffic.Writer
	topics    numbering
	producers numbering

	clock       time.Time // the store time that corresponds to Span
	inSecond    int64     // messages in the current second of the trace
	secondBegan time.Time
}

func (t *tracer) add(r *message.Record) error {
	topic, queue, ok := sentTo(r)
	if !ok {
		t.BrokerRecords++
		return nil
	}
	t.count(time.UnixMilli(r.StoreTimestamp))
	return t.rows.Write(traffic.Message{
		At:        t.Span,
		SizeBytes: len(r.Body),
		Topic:     t.topics.of(topic),
		Queue:     int(max(queue, 0)),
		Producer:  t.producers.of(r.BornHost),
	})
}

// count moves the end of the trace to one more message.
func (t *tracer) count(stored time.Time) {
	second := t.Span / time.Second
	switch gap := stored.Sub(t.clock); {
	case t.Messages == 0:
		t.First = stored
		t.secondBegan = stored
		t.clock = stored
	case gap > 0:
		t.Span += gap
		t.clock = stored
	case gap < -time.Second:
		// The clock was set back. To wait for it would turn the traffic until then into one burst.
		t.clock = stored
	}
	if t.Span/time.Second != second {
		t.inSecond = 0
		t.secondBegan = stored
	}
	t.Messages++
	t.inSecond++
	if t.inSecond > t.Peak {
		t.Peak = t.inSecond
		t.PeakAt = t.secondBegan
	}
}

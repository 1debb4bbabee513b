package harness

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
	"rmq/replication/modes"
)

// PathLog in Cell.Extra["path"] measures the log alone: batches that were encoded beforehand, and no queues or index.
const PathLog = "log"

// Defaults and limits of a workload.
const (
	DefaultQueues     = 8
	MaxTopics         = 100_000 // of a failover, and of the engine unless it is selected by name; see factor.MaxTopics
	DefaultOpenWindow = 4096    // messages in flight of an open loop, all producers together

	recordOverhead = 91 + 2*64 // fixed part, topic, properties: for estimates
	maxOpBytes     = 256 << 20 // of messages in flight, open loop: the window shrinks to it
	maxClosedBytes = 1 << 30   // of messages in flight, closed loop: more is refused
	minRounds      = 16        // MaxBytes must allow this many times the messages in flight
)

// Workload is one cell made concrete, with everything that is equal for all cells of a run.
type Workload struct {
	Cell results.Cell

	Duration time.Duration
	Warmup   time.Duration
	Settle   time.Duration // how long the disk must be quiet before load begins
	Grace    time.Duration // how long to wait after measuring for messages that are due and not acknowledged
	MaxBytes int64         // log bytes after which a part ends early; 0: no bound

	Seed    int64
	Workers int  // goroutines that make load; 0: half the cores
	Tags    bool // give each message a tag
	Keys    bool // give each message a key beside the unique one

	OpenWindow   int   // messages in flight of an open loop; 0: DefaultOpenWindow
	SegmentBytes int64 // 0: the engine's default

	EveryTopic bool          // send one message to every topic before the load; lite topics always get one
	Kill       bool          // kill the servers after the load, and measure their start
	Patience   time.Duration // for each of: creating the topics, their first messages, that start; 0: no bound
	Timeout    time.Duration // for a system to come back after the fault of its cell; 0: 3 minutes

	// NeighbourCommand starts a process that calls [ServeNeighbour]; nil: the low-rate producer stays in this one.
	NeighbourCommand []string `json:"-"`

	everyQueue bool // a new target first gets one message for each queue
	scratch    bool // see Config.Scratch
	unmeasured bool // load that warms a server up: nothing is read back
	killed     bool // load that ends with a kill of an embedded log: only the audit counts
}

// Validate returns every complaint about the cell at once, each naming the fix.
func (w *Workload) Validate() error {
	c := w.Cell
	var errs []error
	complain := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf(format, args...))
	}
	oneOf := func(flag, v string, levels []string) {
		if slices.Contains(levels, v) {
			return
		}
		complain("--%s=%s is unknown: use %s", flag, v, strings.Join(levels, " or "))
	}

	target := factor.Target{Driver: c.Driver, Networked: c.Networked(), Stores: c.Stores(), Running: c.Extra["target"] != ""}
	for _, f := range c.Factors() {
		if err := factor.Named(f.Name).Check(f.Level, target); err != nil {
			errs = append(errs, err)
		}
	}
	// A program may add levels to these.
	oneOf("flush", c.Flush, factor.Flushes)
	oneOf("write", c.Write, factor.Writes)
	oneOf("arrival", c.Arrival, factor.Arrivals)
	oneOf("repl", c.Repl, modes.Names())

	// The rest is about combinations of factors.
	if c.Mode().Replicated() && !c.Stores() {
		complain("--repl=%s with --driver=%s: it stores nothing that could be copied, use wire", c.Repl, c.Driver)
	}
	if c.Mode().Plugin() && c.Driver == factor.Embedded {
		complain("--repl=%s with --driver=embedded: the mode is in the program of --broker, use wire", c.Repl)
	}
	if c.Mode().HasSlaves() && c.Mode().FailsOver() && c.Driver == factor.Embedded {
		complain("--repl=%s with --driver=embedded: the mode needs a name server, use wire", c.Repl)
	}
	if c.Extra["path"] == PathLog && c.Topics != 1 {
		complain("--path=log with --topics=%d: a ready batch is of one queue, use --topics=1", c.Topics)
	}

	// Check the product only if both factors are in range: the others were reported above, and could overflow.
	inRange := c.Producers > 0 && c.Producers <= factor.MaxInFlight &&
		c.Window > 0 && c.Window <= factor.MaxInFlight
	if inRange && c.Producers*c.Window > factor.MaxInFlight {
		complain("--producers=%d times --window=%d is above %d messages in flight: lower one of them",
			c.Producers, c.Window, factor.MaxInFlight)
	}

	w.validateShape(complain)
	w.validateLoads(complain)
	w.validatePops(complain)
	w.validateTopics(complain)
	w.validateSteady(complain)
	w.validateTier(complain)
	w.validateMasters(complain)
	w.validateFault(complain)
	w.validateNeighbour(complain)
	_, keysErr := newChooser(c.Keys, c.Topics, 1, 0)
	if keysErr != nil && c.Topics >= 1 {
		errs = append(errs, keysErr)
	}
	if _, err := w.rate(); err != nil {
		errs = append(errs, err)
	}
	if c.SearchesRate() && c.Rate != "" {
		complain("--objective with --rate=%s: name a rate in msg/s to check it, or leave --rate out to search for the highest", c.Rate)
	}
	if goal, _ := factor.Objective(c.Extra[results.FactorObjective]); goal.EndToEnd && c.Consumers == 0 {
		complain("--objective=%s with --consumers=0: that latency ends at a consumer, use --consumers=1 or more", c.Extra[results.FactorObjective])
	}
	if w.Duration <= 0 {
		complain("--duration=%v measures nothing: use 1s or more", w.Duration)
	}

	// These two limits are derived from the factors above, so they apply only if all of those are valid.
	recorded := w.outline().Recorded() // its window shrinks to fit, and checkFit knows its bytes
	inFlight := int64(c.Producers) * int64(c.Window)
	inFlightBytes := inFlight * w.recordBytes()
	if held := inFlight * w.largestRecord(); errs == nil && held > maxClosedBytes && !recorded {
		complain("--producers=%d times --window=%d holds %s of --size=%s in memory, above %s: lower one of them",
			c.Producers, c.Window, results.FormatBytes(float64(held)),
			c.Level("size"), factor.FormatSize(maxClosedBytes))
	}
	least := minRounds * inFlightBytes
	tooFewBytes := w.MaxBytes > 0 && w.MaxBytes < least
	if errs == nil && c.Stores() && tooFewBytes && !Steady(c) && !recorded {
		leastMiB := (least + 1<<20 - 1) >> 20
		complain("--max-bytes=%s ends before anything is measured: use %dMiB or more for %d messages of %s in flight",
			factor.FormatSize(w.MaxBytes), leastMiB, inFlight, factor.FormatSize(int64(c.SizeBytes)))
	}

	if w.Warmup < 0 {
		complain("--warmup=%v is negative: use 0s or more", w.Warmup)
	}
	return errors.Join(errs...)
}

// Rate selects the loops that are measured, and the rate of the open one.
type Rate struct {
	Closed   bool    // measure the closed-loop maximum
	Open     bool    // measure an open loop
	Fraction float64 // of the maximum, for the open loop
	PerS     float64 // or a fixed rate
}

// ParseRate reads "" (the maximum, then half of it; in a matrix half of the lowest), "max", "50%" or a number of messages a second.
func ParseRate(s string) (Rate, error) {
	bad := fmt.Errorf("--rate=%s is no rate: "+
		"use max, a share of it such as 50%%, or messages per second such as 60000", s)
	switch {
	case s == "":
		return Rate{
			Closed:   true,
			Open:     true,
			Fraction: 0.5,
		}, nil
	case s == "max":
		return Rate{Closed: true}, nil
	case strings.HasSuffix(s, "%"):
		p, err := strconv.ParseFloat(strings.TrimSuffix(s, "%"), 64)
		if err != nil || !(p > 0) || p > 1000 {
			return Rate{}, bad
		}
		return Rate{
			Closed:   true,
			Open:     true,
			Fraction: p / 100,
		}, nil
	}

	r, ok := shape.ParsePerS(s)
	if !ok || r < 1 {
		return Rate{}, bad
	}
	return Rate{Open: true, PerS: r}, nil
}

// recordBytes estimates the size of one message in the log.
func (w *Workload) recordBytes() int64 {
	return int64(w.Cell.SizeBytes) + recordOverhead
}

// largestRecord is recordBytes for the largest message. In time, the buffer of each message in flight grows to it.
func (w *Workload) largestRecord() int64 {
	return int64(max(w.Cell.SizeBytes, w.outline().MaxSize)) + recordOverhead
}

// outstanding is the most messages in flight of a part.
func (w *Workload) outstanding(part results.Part) int {
	o := w.outline()
	if part == results.PartClosed && !o.Recorded() {
		return w.Cell.Producers * w.Cell.Window
	}
	n := w.OpenWindow
	if n <= 0 {
		n = DefaultOpenWindow
	}
	n = max(n, w.Cell.Producers*w.Cell.Window)
	fitInMemory := int(maxOpBytes / w.recordBytes())
	if !o.Recorded() || o.Messages*w.recordBytes() > maxClosedBytes || part == results.PartClosed {
		fitInMemory = min(fitInMemory, int(maxClosedBytes/w.largestRecord()))
	}
	return max(1, min(n, fitInMemory))
}

// NeedBytes is the disk space that one part may take, segments in preparation included. A running cluster needs none here.
func (w *Workload) NeedBytes() int64 {
	if w.Cell.Extra["target"] != "" {
		return 0
	}
	seg := cmp.Or(w.SegmentBytes, 1<<30)
	masters := int64(w.Cell.Masters())
	loadS := (w.Duration + w.Warmup).Seconds()
	data := w.MaxBytes
	fixed := w.loadBytes()
	if fixed > 0 && w.Cell.SearchesRate() {
		data = max(data, fixed) // the search of a trace begins at full speed
	} else if fixed > 0 {
		data = fixed
	} else if data == 0 {
		data = int64(loadS * 2e9) // more bytes a second than any log that was measured
	}

	written := data
	if retain := w.Cell.Bytes(results.FactorRetain); retain > 0 {
		// Retention runs about once a second, and deleted files take a moment to go.
		data = min(int64(loadS*2e9), masters*retain+2*fastestLog)
		seg = RetainedSegment(retain)
		if fixed > 0 && w.Cell.FixedRate() {
			data = min(data, fixed, masters*(retain+seg)+w.fixedBytes(retentionLagS))
		}
	}
	data += w.backlogMessages()*w.recordBytes() + w.Cell.Bytes(factor.Prefill)
	data += int64(w.Cell.NeighbourPerS()*loadS) * (neighbourBytes + recordOverhead)
	if w.EveryTopic || Lite(w.Cell) {
		data += int64(w.Cell.Topics) * (ledger.HeaderBytes + recordOverhead)
	}
	if w.Cell.Extra[results.FactorTier] != "" {
		data += (min(written, int64(loadS*fastestLog)) + w.backlogMessages()*w.recordBytes()) / int64(w.Nodes()) // the bucket is on this disk too
	}
	queues := int64(ordinaryTopics(w.Cell)) * int64(w.Cell.Queues) * 4096
	return int64(w.Nodes()) * (data + data/8 + masters*(2*seg+queues))
}

// Nodes returns the number of our nodes that store the log.
func (w *Workload) Nodes() int {
	if w.Cell.Extra["target"] != "" {
		return 1
	}
	return max(w.Cell.Mode().Nodes, 1) // a plan is sized before an unknown mode is rejected
}

package main

import (
	"maps"
	"strconv"
	"time"

	"rmq/bench"
	"rmq/bench/driver/peer"
	"rmq/bench/driver/wire"
	"rmq/results"
)

// plan checks the flags and turns them into a plan.
func (f *runFlags) plan() (bench.Plan, error) {
	var p bench.Plan
	var err error
	// After the first error these do nothing, so that the literal below can read many flags.
	dur := func(name, s string) (d time.Duration) {
		if err == nil {
			d, err = parseDuration(name, s)
		}
		return d
	}
	size := func(name, s string) (n int64) {
		if err == nil {
			n, err = parseSize(name, s)
		}
		return n
	}

	maxBytes := int64(bench.AutoBytes)
	if f.maxBytes != "auto" {
		maxBytes = size("max-bytes", f.maxBytes)
	}
	p.Base = bench.Workload{
		Duration:     dur("duration", f.duration),
		Warmup:       dur("warmup", f.warmup),
		Settle:       dur("settle", f.settle),
		Grace:        10 * time.Second,
		MaxBytes:     maxBytes,
		SegmentBytes: size("segment", f.segment),
		Seed:         f.seed,
		Workers:      f.workers,
		Tags:         f.tags,
		Keys:         f.messageKeys,
		OpenWindow:   f.openWindow,
		EveryTopic:   f.everyTopic,
		Kill:         f.kill,
		Patience:     dur("patience", f.patience),
	}
	budget := dur("probe-budget", f.probeBudget)
	if err != nil {
		return p, err
	}

	if budget == 0 {
		return p, usage("--probe-budget=%s measures nothing: use 25s, or --no-probe", f.probeBudget)
	}
	segment := p.Base.SegmentBytes
	inRange := segment >= 1<<20 && segment <= 2<<30
	if segment%4096 != 0 || !inRange {
		return p, usage("--segment=%s is out of range: use a multiple of 4KiB from 1MiB to 2GiB", f.segment)
	}
	if f.workers < 0 || f.workers > 256 {
		return p, usage("--workers=%d is out of range: use 0 to 256", f.workers)
	}
	if f.openWindow < 1 || f.openWindow > bench.MaxOutstanding {
		return p, usage("--open-window=%d is out of range: use 1 to %d", f.openWindow, bench.MaxOutstanding)
	}

	if p.ServerWarmup, err = parseDuration("server-warmup", f.serverWarmup); err != nil {
		return p, err
	}
	p.Search = f.searchFor
	if f.ownLinger {
		p.Pinned = []string{results.FactorLinger}
	}
	p.Reps = f.reps
	p.ScheduleReps = f.scheduleReps
	p.Label = f.label
	p.Cells, err = f.cells()
	return p, err
}

// cells makes every combination of the levels, the last factor turning fastest.
func (f *runFlags) cells() ([]results.Cell, error) {
	cells := []results.Cell{{}}
	var err error
	cells, err = cross(cells, err, "driver", f.driver, word, func(c *results.Cell, v string) {
		c.Driver = v
	})
	cells, err = cross(cells, err, "write", f.write, word, func(c *results.Cell, v string) {
		c.Write = v
	})
	cells, err = cross(cells, err, "flush", f.flush, word, func(c *results.Cell, v string) {
		c.Flush = v
	})
	cells, err = cross(cells, err, "repl", f.repl, word, func(c *results.Cell, v string) {
		c.Repl = modeName(v)
	})
	cells, err = cross(cells, err, "topics", f.topics, parseInt, func(c *results.Cell, v int) {
		c.Topics = v
	})
	cells, err = cross(cells, err, "queues", f.queues, parseInt, func(c *results.Cell, v int) {
		c.Queues = v
	})
	cells, err = cross(cells, err, "size", f.size, parseSize, func(c *results.Cell, v int64) {
		c.SizeBytes = int(v)
	})
	cells, err = cross(cells, err, "producers", f.producers, parseInt, func(c *results.Cell, v int) {
		c.Producers = v
	})
	cells, err = cross(cells, err, "window", f.window, parseInt, func(c *results.Cell, v int) {
		c.Window = v
	})

	// --load overwrites producers and window, so it must come after them.
	cells, err = f.namedLoad(cells, err)
	cells, err = cross(cells, err, "arrival", f.arrival, word, func(c *results.Cell, v string) {
		c.Arrival = v
	})
	cells, err = cross(cells, err, "keys", f.keys, word, func(c *results.Cell, v string) {
		c.Keys = v
	})
	cells, err = cross(cells, err, "entropy", f.entropy, parseShare, func(c *results.Cell, v float64) {
		c.Entropy = v
	})
	if f.rate != "" {
		cells, err = cross(cells, err, "rate", f.rate, word, func(c *results.Cell, v string) {
			c.Rate = v
		})
	}
	if len(cells) > 10_000 {
		return nil, usage("the matrix has %d cells: name fewer levels", len(cells))
	}

	// From here on a default level adds nothing to a cell, so that its ID matches runs that predate the factor.
	cells, err = cross(cells, err, "consumers", f.consumers, parseInt, func(c *results.Cell, v int) {
		if f.ownConsumers || c.Consumers == 0 { // a named load has its own
			c.Consumers = v
		}
	})
	cells, err = cross(cells, err, "read", f.read, word, func(c *results.Cell, v string) {
		if v != "mmap" {
			setExtra(c, results.FactorRead, v)
		}
	})
	cells, err = f.loads(cells, err)
	cells, err = f.production(cells, err)
	cells, err = f.topicKinds(cells, err)
	cells, err = cross(cells, err, "batch", f.batch, parseInt, func(c *results.Cell, v int) {
		if v != 1 {
			setExtra(c, wire.FactorBatch, strconv.Itoa(v))
		}
	})
	cells, err = cross(cells, err, "header", f.header, word, func(c *results.Cell, v string) {
		if v != "json" {
			setExtra(c, wire.FactorHeader, v)
		}
	})
	cells, err = cross(cells, err, "target", f.target, word, func(c *results.Cell, v string) {
		if v != "own" {
			setExtra(c, wire.FactorTarget, v)
		}
	})
	cells, err = cross(cells, err, "path", f.path, word, func(c *results.Cell, v string) {
		if v != "whole" {
			setExtra(c, "path", v)
		}
	})
	if err == nil {
		cells, err = f.lingering(cells)
	}

	// Package client cannot make the requests of --batch and --header, so such cells fall back to wire.
	for i := range cells {
		c := &cells[i]
		if c.Driver == "ours" && f.encodes() {
			c.Driver = "wire"
		}
	}

	extra := map[string]string{}
	if f.tags {
		extra["tags"] = "yes"
	}
	if f.messageKeys {
		extra["message_keys"] = "yes"
	}
	if f.dropCache {
		extra[bench.FactorCache] = "dropped"
	}
	for name, v := range extra {
		for i := range cells {
			setExtra(&cells[i], name, v)
		}
	}
	return cells, err
}

// lingering multiplies cells by the levels of --linger, for clients that can wait for more messages.
func (f *runFlags) lingering(cells []results.Cell) ([]results.Cell, error) {
	waits, err := levels("linger", f.linger, parseDuration)
	if err != nil {
		return nil, err
	}
	var out []results.Cell
	for _, c := range cells {
		if !f.lingers(c.Driver) {
			out = append(out, c)
			continue
		}
		for _, d := range waits {
			// A client that waits for each answer has nothing to send together: it would only be late.
			// A search tries the lingers by itself.
			if (c.Window <= 1 || f.searchFor > 0) && d > 0 && !f.ownLinger {
				continue
			}
			c := c
			if d > 0 {
				setExtra(&c, peer.FactorLinger, d.String())
			}
			out = append(out, c)
		}
	}
	return out, nil
}

// setExtra sets a factor in a map that no other cell shares.
func setExtra(c *results.Cell, name, v string) {
	m := maps.Clone(c.Extra)
	if m == nil {
		m = map[string]string{}
	}
	m[name] = v
	c.Extra = m
}

// parseShare parses a level of --entropy. It does not check the range.
func parseShare(flag, s string) (float64, error) {
	v, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return 0, usage("--%s=%s is not a share: use 0 to 1", flag, s)
	}
	return v, nil
}

// cross multiplies cells by the levels of one more factor, unless err is set already.
func cross[T any](
	cells []results.Cell,
	err error,
	flag, text string,
	parse func(flag, s string) (T, error),
	set func(*results.Cell, T),
) ([]results.Cell, error) {
	if err != nil {
		return nil, err
	}
	vs, err := levels(flag, text, parse)
	if err != nil {
		return nil, err
	}
	if len(cells)*len(vs) > 100_000 {
		return nil, usage("the matrix has too many cells: name fewer levels of --%s", flag)
	}

	out := make([]results.Cell, 0, len(cells)*len(vs))
	for _, c := range cells {
		for _, v := range vs {
			c := c
			set(&c, v)
			out = append(out, c)
		}
	}
	return out, nil
}

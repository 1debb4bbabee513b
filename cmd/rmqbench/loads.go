package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"rmq/bench"
	"rmq/bench/driver/exec"
	"rmq/results"
)

// namedLoads are the levels of --load. They bring out the differences between systems: some are made for clients that
// wait, others for clients that do not.
var namedLoads = map[string]results.Cell{
	"waiting":    {Producers: 64, Window: 1},
	"streaming":  {Producers: 4, Window: 256},
	"end-to-end": {Producers: 4, Window: 256, Consumers: 2, Rate: "10000"},
	"catch-up": {
		Producers: 4, Window: 256, Consumers: 2, Rate: "10000",
		Extra: map[string]string{bench.FactorBacklog: "1GiB", bench.FactorCache: "dropped"},
	},
}

// consumingLoad reports whether a level of --load has consumers.
func consumingLoad(levels string) bool {
	names, _ := list("load", levels) // cells reports the error
	return slices.ContainsFunc(names, func(name string) bool { return namedLoads[name].Consumers > 0 })
}

// namedLoad multiplies cells by the levels of --load. --rate, --consumers and --backlog replace those of a level.
func (f *runFlags) namedLoad(cells []results.Cell, err error) ([]results.Cell, error) {
	if f.load == "" {
		return cells, err
	}
	parse := func(flag, s string) (results.Cell, error) {
		load, ok := namedLoads[s]
		if !ok {
			return load, usage("--%s=%s is unknown: use waiting (64 synchronous producers), "+
				"streaming (4 connections with 256 messages in flight each), end-to-end, catch-up, or --producers and --window", flag, s)
		}
		return load, nil
	}
	return cross(cells, err, "load", f.load, parse, func(c *results.Cell, load results.Cell) {
		c.Producers = load.Producers
		c.Window = load.Window
		c.Consumers = load.Consumers
		c.Rate = load.Rate
		*c = c.With(load.Extra)
	})
}

// defaultSearch is the time for each try of --search=auto.
const defaultSearch = 2 * time.Second

// chooseSearch works out what --search comes to.
func (f *runFlags) chooseSearch(drivers []string) (err error) {
	// With --linger the user has chosen what there is to choose for the clients that linger.
	undecided := func(d string) bool { return slices.Contains(peerNames(), d) && (!f.ownLinger || !f.lingers(d)) }
	switch {
	case f.search != "auto":
		f.searchFor, err = parseDuration("search", f.search)
	case slices.ContainsFunc(drivers, undecided) && f.against == "":
		f.searchFor = defaultSearch
	}
	if f.searchFor > 0 && f.searchFor < 100*time.Millisecond {
		return usage("--search=%s measures nothing: use 100ms or more, or 0s for no search", f.search)
	}
	return err
}

// production multiplies cells by the levels of retention, of the bucket and of the network between replicas. A cell without replicas
// has no such network, and is measured once.
func (f *runFlags) production(cells []results.Cell, err error) ([]results.Cell, error) {
	setSize := func(factor string) func(*results.Cell, int64) {
		return func(c *results.Cell, v int64) {
			if v != 0 {
				setExtra(c, factor, results.FormatSize(v))
			}
		}
	}
	cells, err = cross(cells, err, "retain", f.retain, parseSize, setSize(results.FactorRetain))
	cells, err = cross(cells, err, "tier", f.tier, func(_, s string) (string, error) { return s, nil }, func(c *results.Cell, v string) {
		if v != results.TierOff {
			setExtra(c, results.FactorTier, v)
		}
	})
	links, err := cross([]results.Cell{{}}, err, "link-delay", f.linkDelay, parseDuration, func(c *results.Cell, v time.Duration) {
		if v != 0 {
			setExtra(c, results.FactorLinkDelay, strings.Replace(v.String(), "µ", "u", 1))
		}
	})
	links, err = cross(links, err, "link-rate", f.linkRate, parseSize, setSize(results.FactorLinkRate))
	if err != nil {
		return nil, err
	}

	var out []results.Cell
	for _, c := range cells {
		if !c.Mode().Replicated() {
			out = append(out, c)
			continue
		}
		for _, link := range links {
			out = append(out, c.With(link.Extra))
		}
	}
	if slices.ContainsFunc(links, results.Cell.Linked) && !slices.ContainsFunc(out, results.Cell.Linked) {
		return nil, usage("--link-delay and --link-rate are between replicas: use --repl=async, sync or raft")
	}
	return out, nil
}

// imply sets the values that follow from other flags: groups, backlogs, acks and retention need consumers, and very many topics
// are lite topics.
func (f *runFlags) imply(fl *pflag.FlagSet) {
	needsConsumers := f.groups != "1" || f.backlog != "0" || f.ack != "" || f.retain != "0"
	f.ownConsumers = fl.Changed("consumers")
	if !f.ownConsumers && f.consumers == "0" && needsConsumers {
		f.consumers = "1"
	}

	f.ownProducers = fl.Changed("producers") || f.workload != ""
	f.ownSize = fl.Changed("size") || f.workload != ""
	f.ownLinger = fl.Changed("linger")
	f.ownQueues = fl.Changed("queues") || f.workload != ""

	topics, _ := levels("topics", f.topics, parseInt) // cells reports the error
	tooMany := slices.ContainsFunc(topics, func(n int) bool {
		return n > bench.MaxTopics
	})
	if f.topicKind == "" && f.driver == "" && tooMany {
		// Each ordinary topic leaves a file and two directories: a million take longer to write and remove than all
		// measurements.
		f.topicKind = bench.TopicsLite
		note := fmt.Sprintf("more than %d topics: all are lite topics on a broker; "+
			"--topic-kind=ordinary measures the others", bench.MaxTopics)
		f.notes = append(f.notes, note)
	}
}

// topicKinds multiplies cells by the levels of --topic-kind.
func (f *runFlags) topicKinds(cells []results.Cell, err error) ([]results.Cell, error) {
	if f.topicKind == "" {
		return cells, err
	}
	return cross(cells, err, "topic-kind", f.topicKind, word, func(c *results.Cell, v string) {
		if v == "ordinary" {
			return
		}
		setExtra(c, bench.FactorTopicKind, v)
		if !f.ownQueues {
			c.Queues = 1
		}
	})
}

// lingers reports whether the client of a driver can wait for more messages to send together. An exec driver counts
// only if --linger was given.
func (f *runFlags) lingers(driver string) bool {
	if slices.Contains(lingers, driver) {
		return true
	}
	return f.ownLinger && strings.HasPrefix(driver, exec.Prefix)
}

// leftOut returns a note for each driver of another system that has no counterpart for some of the given flags.
func (f *runFlags) leftOut(drivers []string) (notes []string) {
	for _, d := range drivers {
		inHouse := []string{"embedded", "null", "null-server"}
		if overWire(d) || slices.Contains(inHouse, d) {
			continue
		}
		var names []string
		tagged := strings.HasPrefix(d, "rocketmq")
		for _, x := range []struct {
			name string
			left bool
		}{
			{"--write", f.write != "pwrite"},
			{"--read", strings.Contains(f.read, "pread")},
			{"--with-tags", f.tags && !tagged},
			{"--with-keys", f.messageKeys && !tagged},
			{"--linger", f.ownLinger && !f.lingers(d)},
		} {
			if x.left {
				names = append(names, x.name)
			}
		}
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf("--driver=%s has no %s", d, strings.Join(names, ", ")))
		}
	}
	return notes
}

// loads multiplies cells by the factors that make a load like a fleet's: connections, groups, backlogs, payloads.
func (f *runFlags) loads(cells []results.Cell, err error) ([]results.Cell, error) {
	if f.connections != "" {
		parse := func(flag, s string) (int, error) {
			n, err := parseInt(flag, s)
			outOfRange := n < 1 || n > bench.MaxOutstanding
			if err == nil && outOfRange {
				err = usage("--%s=%s is out of range: use 1 to %d", flag, s, bench.MaxOutstanding)
			}
			return n, err
		}
		cells, err = cross(cells, err, "connections", f.connections, parse, func(c *results.Cell, v int) {
			if !f.ownProducers {
				c.Producers = v
			}
			setExtra(c, bench.FactorConnections, strconv.Itoa(v))
		})
	}

	// As in cells, a default level adds nothing to a cell.
	cells, err = cross(cells, err, "groups", f.groups, parseInt, func(c *results.Cell, v int) {
		if v != 1 {
			setExtra(c, bench.FactorGroups, strconv.Itoa(v))
		}
	})
	cells, err = cross(cells, err, "backlog", f.backlog, parseSize, func(c *results.Cell, v int64) {
		if v != 0 {
			setExtra(c, bench.FactorBacklog, results.FormatSize(v))
		}
	})

	if f.ack != "" {
		cells, err = cross(cells, err, "ack", f.ack, word, func(c *results.Cell, v string) {
			setExtra(c, bench.FactorAck, v)
		})
	}

	if f.payload == "" {
		return cells, err
	}
	return cross(cells, err, "payload", f.payload, word, func(c *results.Cell, path string) {
		setExtra(c, bench.FactorPayload, path)
		// A file that cannot be read is refused later.
		st, err := os.Stat(path)
		if err == nil && !f.ownSize {
			c.SizeBytes = int(st.Size())
		}
		c.Entropy = 0
	})
}

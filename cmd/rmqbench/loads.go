package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"rmq/bench"
	"rmq/bench/driver/exec"
	"rmq/results"
)

// namedLoads are the levels of --load. They bring out the differences between systems: some are made for clients that
// wait, others for clients that do not.
var namedLoads = map[string]struct{ producers, window int }{
	"waiting":   {64, 1},
	"streaming": {4, 256},
}

// namedLoad multiplies cells by the levels of --load, each of which is a number of producers with a window.
func (f *runFlags) namedLoad(cells []results.Cell, err error) ([]results.Cell, error) {
	if f.load == "" {
		return cells, err
	}
	parse := func(flag, s string) (string, error) {
		if _, ok := namedLoads[s]; !ok {
			return "", usage("--%s=%s is unknown: use waiting (64 synchronous producers), "+
				"streaming (4 connections with 256 messages in flight each), or --producers and --window", flag, s)
		}
		return s, nil
	}
	return cross(cells, err, "load", f.load, parse, func(c *results.Cell, v string) {
		c.Producers = namedLoads[v].producers
		c.Window = namedLoads[v].window
	})
}

// imply sets the values that follow from other flags: groups, backlogs and acks need consumers, and very many topics
// are lite topics.
func (f *runFlags) imply(fl *pflag.FlagSet) {
	needsConsumers := f.groups != "1" || f.backlog != "0" || f.ack != ""
	if !fl.Changed("consumers") && f.consumers == "0" && needsConsumers {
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

package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// Refereed is a system whose makers have a benchmark tool. Its clients are [Counting].
type Refereed interface {
	// Tool returns the tool that makes the load of a cell, which has one topic and no consumers; nil if there is none.
	Tool(c results.Cell) *Tool
}

// Tool is the benchmark tool of a system's makers.
type Tool struct {
	Name   string
	Warmup time.Duration // the least: a JVM gets more while it compiles
	// Commands returns the processes that send to a topic of s until they are killed.
	Commands func(ctx context.Context, s *Server, topic string) ([]*exec.Cmd, error)
}

// Counting is a [Client] that can count the messages of a topic without reading them.
type Counting interface {
	Stored(ctx context.Context, topic string) (int64, error)
}

// Senders divides the load of a cell for a tool whose senders each keep to one queue. It returns the queues that get
// load, the senders of each, and their window. Together they have no more in flight than the cell.
func Senders(c results.Cell) (queues, each, window int) {
	total := c.Producers * c.Window
	queues = min(c.Queues, total)
	each = max(1, harness.Connections(c)/queues)
	return queues, each, total / (queues * each)
}

// referee implements [harness.DriverAbilities].Referee.
func (d *Driver) referee(c results.Cell) *harness.Referee {
	system, ok := d.System.(Refereed)
	if !ok || c.Topics != 1 || harness.Lite(c) || c.Extra["target"] != "" {
		return nil
	}
	tool := system.Tool(c)
	if tool == nil {
		return nil
	}
	return &harness.Referee{Tool: tool.Name, Measure: func(ctx context.Context, c harness.Config, dur time.Duration, maxBytes int64) (float64, error) {
		return d.runTool(ctx, tool, c, dur, maxBytes)
	}}
}

// runTool measures a tool by what arrives at the server. Its own summary would include its start and its warm-up.
func (d *Driver) runTool(ctx context.Context, tool *Tool, c harness.Config, dur time.Duration, maxBytes int64) (perS float64, err error) {
	opened, err := d.Open(ctx, c)
	if err != nil {
		return 0, err
	}
	s := opened.(*session)
	defer func() { err = errors.Join(err, s.Close()) }()

	commands, err := tool.Commands(ctx, s.server, c.Topics[0])
	if err != nil {
		return 0, err
	}
	var running []*cluster.Process
	var pids []int
	for i, cmd := range commands {
		p, err := cluster.Launch(c.Dir, "referee"+strconv.Itoa(i), cmd)
		if err != nil {
			return 0, err
		}
		defer p.Kill()
		running = append(running, p)
		pids = append(pids, p.PID())
	}

	load := toolLoad{warmup: tool.Warmup, dur: dur, limit: maxBytes / int64(max(c.Cell.SizeBytes, 1))}
	for began := time.Now(); ; {
		if err := cluster.Pause(ctx, countEvery); err != nil {
			return 0, err
		}
		if err := ended(running); err != nil {
			return 0, err
		}
		n, err := s.client.(Counting).Stored(ctx, c.Topics[0])
		switch {
		case err != nil:
			return 0, err
		case n == 0 && time.Since(began) > joinTimeout:
			return 0, fmt.Errorf("it has sent nothing within %v: %s", joinTimeout, running[0].LastLines())
		case n == 0:
			continue
		}
		compiled := cmp.Or(cluster.WatchCompilers(load.warmed.IsZero(), pids...).Nanos(), new(int64))
		if perS, done := load.add(count{time.Now(), n, time.Duration(*compiled)}); done {
			return perS, nil
		}
	}
}

const (
	countEvery  = 250 * time.Millisecond
	quietTime   = 2 * time.Second // over which the compilers of a tool are judged
	mostWarmups = 6               // bounds the wait for them, in multiples of Tool.Warmup
)

// count is the state of a tool's load at one moment.
type count struct {
	at       time.Time
	n        int64         // stored messages
	compiled time.Duration // CPU time of the tool's compilers
}

// toolLoad decides when a tool is warm, and when it has been measured.
type toolLoad struct {
	warmup, dur time.Duration
	limit       int64 // messages; 0: none

	counts []count
	warmed time.Time
}

// add takes the next count, and returns the throughput once the load may end. The measurement lasts at least as long as
// the least warm-up, so that one stall of the server does not decide it.
func (l *toolLoad) add(c count) (perS float64, done bool) {
	l.counts = append(l.counts, c)
	if l.warmed.IsZero() {
		if l.isWarm() || l.limit > 0 && c.n >= l.limit*3/4 {
			l.warmed = c.at
		}
		return 0, false
	}
	measured := c.at.Sub(l.warmed)
	first, _ := lastSpan(l.counts, measured)
	return float64(c.n-first.n) / measured.Seconds(), measured >= max(l.dur, l.warmup) || l.limit > 0 && c.n >= l.limit
}

// isWarm applies the rule for servers. A fixed time is too short for a JVM on a slow machine.
func (l *toolLoad) isWarm() bool {
	first, last := lastSpan(l.counts, quietTime)
	took := last.at.Sub(l.counts[0].at)
	compiling := (last.compiled - first.compiled).Abs() // a thread that has ended takes its time along
	quiet := compiling.Seconds() <= results.CompilingCores/2*last.at.Sub(first.at).Seconds()
	return took >= l.warmup && quiet || took >= mostWarmups*l.warmup
}

// lastSpan returns the ends of the last d of counts, or of all if they span less.
func lastSpan(counts []count, d time.Duration) (first, last count) {
	first = counts[0]
	last = counts[len(counts)-1]
	for _, c := range counts {
		if last.at.Sub(c.at) >= d {
			first = c
		}
	}
	return first, last
}

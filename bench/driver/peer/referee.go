package peer

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"rmq/bench"
	"rmq/internal/lab/cluster"
	"rmq/results"
)

// Refereed is a system whose makers have a benchmark tool. Its clients are [Counting].
type Refereed interface {
	// Tool returns the tool that makes the load of a cell, which has one topic and no consumers; nil if there is none.
	Tool(c results.Cell) *Tool
}

// Tool is the benchmark tool of a system's makers.
type Tool struct {
	Name   string
	Warmup time.Duration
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
	each = max(1, bench.Connections(c)/queues)
	return queues, each, total / (queues * each)
}

// referee implements [bench.DriverAbilities].Referee.
func (d *Driver) referee(c results.Cell) *bench.Referee {
	system, ok := d.System.(Refereed)
	if !ok || c.Topics != 1 || bench.Lite(c) || c.Extra["target"] != "" {
		return nil
	}
	tool := system.Tool(c)
	if tool == nil {
		return nil
	}
	return &bench.Referee{Tool: tool.Name, Measure: func(ctx context.Context, c bench.Config, dur time.Duration, maxBytes int64) (float64, error) {
		return d.runTool(ctx, tool, c, dur, maxBytes)
	}}
}

// runTool measures a tool by what arrives at the server. Its own summary would include its start and its warm-up.
func (d *Driver) runTool(ctx context.Context, tool *Tool, c bench.Config, dur time.Duration, maxBytes int64) (perS float64, err error) {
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
	for i, cmd := range commands {
		p, err := cluster.Launch(c.Dir, "referee"+strconv.Itoa(i), cmd)
		if err != nil {
			return 0, err
		}
		defer p.Kill()
		running = append(running, p)
	}

	var counts []count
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
		counts = append(counts, count{time.Now(), n})
		full := maxBytes > 0 && n*int64(c.Cell.SizeBytes) >= maxBytes
		if len(counts) > 1 && (full || time.Since(counts[0].at) >= tool.Warmup+dur) {
			return lastRate(counts, dur), nil
		}
	}
}

const countEvery = 250 * time.Millisecond

// count is the number of stored messages at one moment.
type count struct {
	at time.Time
	n  int64
}

// lastRate returns the messages a second over the last d of two or more counts, or over all if they span less.
func lastRate(counts []count, d time.Duration) float64 {
	first := counts[0]
	last := counts[len(counts)-1]
	for _, c := range counts {
		if last.at.Sub(c.at) >= d {
			first = c
		}
	}
	return float64(last.n-first.n) / last.at.Sub(first.at).Seconds()
}

package nats

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// mostTools bounds the processes of the tool, each of which loads one stream.
const mostTools = 16

// Tool implements [peer.Refereed].
func (system) Tool(c results.Cell) *peer.Tool {
	if batched(c) {
		c.Queues = min(c.Queues, harness.Connections(c)) // as a batcher does
	}
	queues, each, window := peer.Senders(c)
	if queues > mostTools {
		return nil
	}
	how := []string{"sync"}
	switch {
	case batched(c):
		how = []string{"fast", "--batch", strconv.Itoa(min(max(window/2, 1), mostFlow)), "--max-outstanding-acks", "2"}
	case window > 1:
		how = []string{"async", "--batch", strconv.Itoa(window)}
	}

	commands := func(ctx context.Context, s *peer.Server, topic string) (all []*exec.Cmd, err error) {
		if missing := peer.MissingFile(s.Home, "nats"); missing != "" {
			return nil, errors.New(missing + ": " + cluster.InstallAdvice(filepath.Dir(s.Home), "peers"))
		}
		// Like the producers of rmqbench, the tool connects to the node that leads.
		node, err := leaderAddr(ctx, s, topic)
		for q := range int32(queues) {
			args := append([]string{"--no-context", "--server", node, "bench", "js", "pub"}, how...)
			args = append(args, peer.QueueName(topic, q), "--stream", stream(topic, q), "--no-progress",
				"--clients", strconv.Itoa(each), "--size", strconv.Itoa(c.SizeBytes), "--msgs", "20000000")
			all = append(all, exec.CommandContext(context.WithoutCancel(ctx), filepath.Join(s.Home, "nats"), args...))
		}
		return all, err
	}
	return &peer.Tool{Name: "nats bench", Warmup: time.Second, Commands: commands}
}

// leaderAddr returns the address of the node that leads the streams of a topic.
func leaderAddr(ctx context.Context, s *peer.Server, topic string) (string, error) {
	if s.Nodes == 1 {
		return s.Addr, nil
	}
	c, err := system{}.Connect(ctx, "", s.Addr, results.Cell{})
	if err != nil {
		return "", err
	}
	name, err := c.(*client).Leader(ctx, topic)
	i, _ := strconv.Atoi(strings.TrimPrefix(name, "n")) // the first node will do during an election
	return strings.Split(s.Addr, ",")[i], errors.Join(err, c.Close())
}

// Stored implements [peer.Counting].
func (c *client) Stored(ctx context.Context, topic string) (n int64, err error) {
	for q := range int32(c.cell.Queues) {
		s, err := c.js.Stream(ctx, stream(topic, q))
		if err != nil {
			return 0, err
		}
		n += int64(s.CachedInfo().State.LastSeq)
	}
	return n, nil
}

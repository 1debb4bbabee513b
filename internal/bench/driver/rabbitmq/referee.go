package rabbitmq

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// Tool implements [peer.Refereed]. PerfTest speaks AMQP, so it is no referee for the stream protocol.
func (system) Tool(c results.Cell) *peer.Tool {
	if streamed(c) {
		return nil
	}
	queues, each, window := peer.Senders(c)
	commands := func(ctx context.Context, s *peer.Server, topic string) ([]*exec.Cmd, error) {
		tool := peer.Server{Home: filepath.Join(filepath.Dir(s.Home), "perftest"), Dir: s.Dir}
		if missing := peer.MissingJar(tool.Home, "perf-test"); missing != "" {
			return nil, errors.New(missing + ": " + cluster.InstallAdvice(filepath.Dir(s.Home), "peers"))
		}
		return []*exec.Cmd{tool.Java(ctx, "512m", "com.rabbitmq.perf.PerfTest",
			"--uri", urls(s.Addr)[0]+"%2f", "--predeclared", "--flag", "persistent", "--size", strconv.Itoa(c.SizeBytes),
			"--queue-pattern", topic+".%d", "--queue-pattern-from", "0", "--queue-pattern-to", strconv.Itoa(queues-1),
			"--producers", strconv.Itoa(queues*each), "--confirm", strconv.Itoa(window), "--consumers", "0")}, nil
	}
	return &peer.Tool{Name: "PerfTest", Warmup: 6 * time.Second, Commands: commands}
}

// Stored implements [peer.Counting].
func (r *client) Stored(_ context.Context, topic string) (n int64, err error) {
	err = r.each([]string{topic}, func(ch *amqp.Channel, _, queue string) error {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		n += int64(q.Messages)
		return err
	})
	return n, err
}

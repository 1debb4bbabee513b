package kafka

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/measure/results"
)

// launcher runs the tool, which has one producer, several times in one JVM.
const launcher = `public class Producers {
    public static void main(String[] args) {
        String[] rest = java.util.Arrays.copyOfRange(args, 1, args.length);
        for (int i = 0; i < Integer.parseInt(args[0]); i++) {
            new Thread(() -> {
                try {
                    org.apache.kafka.tools.ProducerPerformance.main(rest);
                } catch (Exception e) {
                    e.printStackTrace();
                    System.exit(1);
                }
            }).start();
        }
    }
}`

// Upper bounds of the bytes that Kafka adds to a body.
const (
	recordOverhead = 21
	batchOverhead  = 66
)

// Tool implements [peer.Refereed]. The tool has no window, so the size of its buffer bounds the messages in flight.
func (system) Tool(c results.Cell) *peer.Tool {
	if c.Extra[harness.FactorCompression] != "" {
		return nil // it would compress other bodies than those of the cell
	}
	connections := harness.Connections(c)
	window := c.Producers * c.Window / connections
	buffer := window*(c.SizeBytes+recordOverhead) + batchOverhead
	batch := cmp.Or(int(c.Bytes(factorBatchSize)), 1_000_000)
	batch = min(batch, buffer/4) // a batch takes all its bytes from the buffer, full or not

	commands := func(ctx context.Context, s *peer.Server, topic string) ([]*exec.Cmd, error) {
		if missing := peer.MissingJar(s.Home, "kafka-tools"); missing != "" {
			return nil, errors.New(missing + ": " + cluster.InstallAdvice(filepath.Dir(s.Home), "peers"))
		}
		source, sourceErr := s.Write("Producers.java", launcher)
		// Without a file the tool would spend most of its time on random bodies.
		payload, payloadErr := s.Write("payload.txt", strings.Repeat("x", c.SizeBytes))
		cmd := s.Java(ctx, "1g", source, strconv.Itoa(connections),
			"--bootstrap-server", s.Addr, "--topic", topic, "--num-records", "1000000000", "--throughput", "-1", "--payload-file", payload,
			"--command-property", "acks=all", "compression.type=none", "max.request.size=8388608",
			"linger.ms="+strconv.FormatInt(peer.Linger(c).Milliseconds(), 10),
			"batch.size="+strconv.Itoa(batch), "buffer.memory="+strconv.Itoa(buffer))
		return []*exec.Cmd{cmd}, errors.Join(sourceErr, payloadErr)
	}
	return &peer.Tool{Name: "kafka-producer-perf-test", Warmup: 10 * time.Second, Commands: commands}
}

// Stored implements [peer.Counting].
func (k *client) Stored(ctx context.Context, topic string) (n int64, err error) {
	ends, err := kadm.NewClient(k.admin).ListEndOffsets(ctx, topic)
	ends.Each(func(o kadm.ListedOffset) { n += max(0, o.Offset) })
	return n, err
}

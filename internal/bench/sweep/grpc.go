package sweep

import (
	"slices"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

const (
	// sending has 64 synchronous producers on one connection.
	sending = " --rate=max --connections=1 --producers=64"
	// draining has next to no producers: the broker's CPU goes into the backlog, which is smaller for dearer loads.
	draining = " --rate=4 --connections=1 --producers=64 --consumers=4 --backlog="
)

var grpcRows = []matrix{
	{"send", "send, remoting", "--driver=ours" + sending},
	{"send-grpc", "send, gRPC", "--driver=grpc" + sending},
	{"pull", "pull", "--driver=wire" + draining + "512MiB"},
	{"pop", "pop, remoting", "--driver=wire --ack=none" + draining + "256MiB"},
	{"pop-ack", "pop, remoting, one ack per batch", "--driver=wire --ack=batch" + draining + "256MiB"},
	{"receive", "receive, gRPC", "--driver=grpc --ack=none" + draining + "96MiB"},
	{"receive-ack", "receive, gRPC, one ack per batch", "--driver=grpc --ack=batch" + draining + "64MiB"},
	{"receive-ack-each", "receive, gRPC, one ack per message", "--driver=grpc --ack=each" + draining + "32MiB"},
}

var grpcSweep = &Sweep{
	Name:  factor.GRPC,
	Short: "Compare broker CPU per message over gRPC and over remoting",
	Long: "Measure the broker's CPU per message of 1 KiB for sends, pulls, pops and gRPC receives. " +
		"64 synchronous producers share one connection; four consumers read a backlog in batches of 32. " +
		"The official gRPC clients send one ack per message. Takes about 5 minutes.\n\n" +
		"For Apache's broker with its proxy in the same process, on this machine, add these flags; " +
		"its JVM needs a first sweep to warm up:\n\n" +
		"  -- --target=127.0.0.1:9876 --grpc-endpoint=127.0.0.1:8081\n\n" +
		"For a CPU profile of each load, add:\n\n  -- --profile-broker",
	Rows:     matrixNames(grpcRows),
	Defaults: Options{Reps: 3, Duration: 3 * time.Second},
	RunFlags: true,
	points: func(o *Options) []point {
		return matrixPoints(o, grpcRows, "--queues=4")
	},
	tables: grpcTables,
}

func grpcTables(o *Options) ([]table, error) {
	t := newTable("Broker CPU per message", "load", "median", "minimum .. maximum")
	for _, m := range grpcRows {
		for _, rounds := range m.rounds(o) {
			all := cpuPerMessage.all(rounds)
			spread := results.FormatUS(slices.Min(all)) + " .. " + results.FormatUS(slices.Max(all))
			t.add(m.title, cpuPerMessage.median(rounds), spread)
		}
	}
	return []table{t}, nil
}

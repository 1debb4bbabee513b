package harness

import (
	"fmt"
	"strconv"

	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/internal/measure/shape"
)

// Factors of the load in [results.Cell].Extra.
const (
	FactorConnections = "connections" // that the producers share; without it each has its own
	FactorGroups      = "groups"      // consumer groups, each of which gets every message; without it 1
	FactorBacklog     = "backlog"     // bytes of bodies that wait in the queues when consumers begin
	FactorCache       = "cache"       // "dropped": the backlog leaves the page cache before consumers begin
	FactorPayload     = "payload"     // a file that bodies are made of
	FactorCompression = "compression" // of whole batches, by the client: lz4, zstd; without it none
	FactorAck         = "ack"         // consumers pop, and acknowledge in this way; without it those of gRPC use AckEach, others pull
)

// Levels of [FactorAck].
const (
	AckEach  = "each"  // one request for each message
	AckBatch = "batch" // one request for each batch
	AckNone  = "none"  // the messages stay invisible
)

// Groups returns the number of consumer groups of a cell.
func Groups(c results.Cell) int {
	n, _ := strconv.Atoi(c.Extra[FactorGroups]) // Validate has checked it
	return max(1, n)
}

// Connections returns the number of connections of all producers together.
func Connections(c results.Cell) int {
	if n, _ := strconv.Atoi(c.Extra[FactorConnections]); n > 0 {
		return n
	}
	return c.Producers
}

// warmBacklog bounds the backlog, in bytes, while a server warms up.
const warmBacklog = 64 << 20

// backlogMessages returns the number of messages that wait in the queues when consumers begin.
func (w *Workload) backlogMessages() int64 {
	n, _ := results.ParseSize(w.Cell.Extra[FactorBacklog]) // Validate has checked it
	if w.unmeasured {
		n = min(n, max(warmBacklog, int64(w.Cell.SizeBytes)))
	}
	return n / int64(max(1, w.Cell.SizeBytes))
}

// senders returns the number of workers that generate load. Each gets the same number of connections, so it must
// divide the requested total.
func (w *Workload) senders(part results.Part) int {
	if w.outline().Recorded() {
		return 1
	}
	n := min(max(1, w.Workers), w.outstanding(part))
	if w.Cell.Extra[FactorConnections] != "" {
		for Connections(w.Cell)%n != 0 {
			n--
		}
	}
	return n
}

// bySlot reports whether each connection keeps the same number of messages in flight. That applies to a closed loop
// without batches. In turn they would scatter each acknowledged batch over all connections, which no application does,
// and which cost Kafka's client two fifths of its throughput. A replay chooses its connections too.
func (w *Workload) bySlot(part results.Part) bool {
	return part == results.PartClosed && w.Cell.Extra["batch"] == "" || w.outline().Recorded()
}

// validateLoads checks the factors above.
func (w *Workload) validateLoads(complain func(format string, args ...any)) {
	c := w.Cell
	if n := Connections(c); n > c.Producers {
		complain("--connections=%d with --producers=%d: a connection needs a producer, use at most %d",
			n, c.Producers, c.Producers)
	}
	if c.Driver == factor.Embedded && c.Consumers > 0 && (c.Mode().Replicated() || c.Extra["path"] != "") {
		complain("--consumers with --driver=embedded and --repl or --path: its readers follow the queues of one store, use --driver=wire")
	}
	if groups := Groups(c); groups > 1 && groups*c.Consumers > factor.MaxConsumers {
		complain("--groups=%d times --consumers=%d is above %d connections: lower one of them",
			groups, c.Consumers, factor.MaxConsumers)
	}
	if size := c.Extra[FactorBacklog]; size != "" {
		n, err := results.ParseSize(size)
		if err != nil || n < int64(c.SizeBytes) {
			complain("--backlog=%s is less than one message of %s: use a size such as 1GiB",
				size, factor.FormatSize(int64(c.SizeBytes)))
		}
	}
	for _, f := range []string{FactorGroups, FactorBacklog} {
		if c.Extra[f] != "" && c.Consumers == 0 {
			complain("--%s with --consumers=0: no consumer would read, use --consumers=1 or more", f)
		}
	}

	ownBacklog := c.Extra[FactorBacklog] != "" && c.Extra["target"] == ""
	if c.Extra[FactorCache] != "" && !ownBacklog {
		complain("--drop-cache needs a backlog on servers that rmqbench starts: use --backlog=10GiB without --target")
	}
	if path := c.Extra[FactorPayload]; path != "" {
		bodies, err := w.bodies()
		switch {
		case c.Sizes != "":
		case err != nil:
			complain("--payload: %v", err)
		case len(bodies) > 1 && (factor.IsLog(c.Driver) || c.Extra["path"] == PathLog):
			complain("--payload=%s has %d bodies, and this log repeats one: use another --driver and --path, or a file of --size", path, len(bodies))
		}
	}
}

// validatePops checks a cell whose consumers pop, or whose driver is grpc.
func (w *Workload) validatePops(complain func(format string, args ...any)) {
	c := w.Cell
	ack := c.Extra[FactorAck]
	grpc := c.Driver == factor.GRPC
	if ack == "" && !grpc {
		return
	}
	flag := "--driver=grpc"
	if !grpc {
		flag = "--ack=" + ack
	}

	switch {
	case !grpc && ack == AckEach:
		complain("--ack=each with --driver=%s: use --driver=grpc, or --ack=batch", c.Driver)
	case !factor.Pops.Of(c.Driver):
		complain("%s with --driver=%s: its consumers do not pop, use grpc or wire", flag, c.Driver)
	case ack != "" && c.Consumers == 0:
		complain("--ack with --consumers=0: no consumer would acknowledge, use --consumers=1 or more")
	case c.Mode().Replicated() && c.Extra["target"] == "":
		complain("%s with --repl=%s: use --repl=none, or name a running cluster with --target", flag, c.Repl)
	case Lite(c):
		complain("%s with lite topics: use --topic-kind=ordinary", flag)
	case c.Consumers > 0 && c.Topics != 1 && c.Extra[factor.Replay] != "":
		complain("%s with a trace of %d topics: its consumers pop from one topic, leave --consumers out", flag, c.Topics)
	case c.Consumers > 0 && c.Topics != 1:
		complain("%s with --topics=%d: its consumers pop from one topic, use --topics=1", flag, c.Topics)
	}
}

// payload makes the bodies of a part.
func (p *partRun) payload() (*ledger.Payload, error) {
	c := p.wl.Cell
	path := c.Extra[FactorPayload]
	if path == "" {
		return ledger.NewPayload(p.runID, max(c.SizeBytes, ledger.HeaderBytes), c.Entropy, p.seed), nil
	}

	bodies, err := p.wl.bodies()
	if err != nil {
		return nil, fmt.Errorf("--payload: %w", err)
	}
	return ledger.NewPayloadOf(p.runID, bodies...), nil
}

// bodies reads the file of --payload. The lines of one have their mean as the size of the cell.
func (w *Workload) bodies() ([][]byte, error) {
	path := w.Cell.Extra[FactorPayload]
	if shape.HasLines(path) {
		if lines, err := shape.ReadBodies(path, 0); err != nil || shape.MeanSize(lines) == w.Cell.SizeBytes {
			return lines, err
		}
	}
	return shape.ReadBodies(path, w.Cell.SizeBytes)
}

// validateTier checks the factor tier.
func (w *Workload) validateTier(complain func(format string, args ...any)) {
	c := w.Cell
	level := c.Extra[results.FactorTier]
	switch _, _, err := results.ParseTier(level); {
	case err != nil:
		complain("%v", err)
	case level == "":
	case Lite(c):
		complain("--tier=%s with lite topics: they are not read from a bucket, use --topic-kind=ordinary", level)
	case w.Kill || c.Linked():
		complain("--tier=%s with --kill or a link between replicas: measure them apart", level)
	}
}

// validateMasters rejects the factors that need a single master.
func (w *Workload) validateMasters(complain func(format string, args ...any)) {
	if c := w.Cell; c.Masters() > 1 && (c.Extra[results.FactorTier] != "" || Lite(c)) {
		complain("--masters=%d with --tier or lite topics: those are measured on one master", c.Masters())
	}
}

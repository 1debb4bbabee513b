package factor

import (
	"cmp"
	"strings"

	"rmq/internal/measure/shape"
	"rmq/replication/modes"
)

// The groups of the help.
const (
	Storage   = "Storage and replicas"
	Producers = "Producers and messages"
	Consumers = "Consumers"
	Systems   = "Other systems and running clusters"
)

// Limits of levels.
const (
	MaxTopics    = 1_000_000
	MaxQueues    = 1024
	MaxConsumers = 1024
	MaxInFlight  = 1 << 16
	MaxBatch     = 256
	MinRetain    = 16 << 20
	maxNeighbour = 100_000 // msg/s
)

// Levels that are words.
var (
	Flushes  = []string{"async", "sync"}
	Writes   = []string{"pwrite", "mmap", "mmap-warmed", "direct"}
	Arrivals = []string{"uniform", "poisson"}
	Headers  = []string{"json", "binary"}
	Paths    = []string{"whole", "log"}
)

// Table has all factors, in the order of the matrix. An entry may replace the levels of those before it.
var Table = []*Factor{
	{
		Name: "driver", Group: Systems, Help: "`systems` to measure, see Drivers (default embedded, or wire if a flag needs brokers)",
		parse: parseDriver, label: driverLabel, Always: true,
	},
	{
		Name: "write", Group: Storage, Help: "write `modes`: " + strings.Join(Writes, ", "),
		Default: "pwrite", label: words("%s writes"), Ignores: IsOther, Key: "writeMode",
	},
	{
		Name: "flush", Group: Storage, Help: "flush `modes`: async acknowledges from the page cache, sync from the disk",
		Default: "async", label: words("%s flush"), Key: "flushDiskType", Always: true,
	},
	{
		Name: "repl", Group: Storage, Help: "replication `modes`: none, async, sync (dual write), raft (or group), sync-failover",
		Default: modes.None, Always: true,
		parse: func(text string) (string, error) { return Mode(text), nil },
		label: func(level string) string { return cmp.Or(modes.Named(level).Label, "replication "+level) },
	},
	{
		Name: "topics", Group: Producers, Ignores: NoQueues.Of, Help: "`numbers` of topics",
		Default: "1", parse: between(1, MaxTopics), label: counted("topic"), Always: true,
	},
	{
		Name: "queues", Group: Producers, Ignores: NoQueues.Of, Help: "`numbers` of queues per topic",
		Default: "8", parse: between(1, MaxQueues), label: except("%s queues a topic", "1", "1 queue a topic"),
	},
	{
		Name: "size", Group: Producers, Help: "`sizes` of a message body, or mixes with weights: 100B:9+4KiB..64KiB:1",
		Default: "1KiB", parse: parseSizes, label: words("%s bodies"), Shape: compound(shape.ParseSizes), Always: true,
	},
	{
		Name: "producers", Group: Producers, Help: "`numbers` of producers",
		Default: "64", parse: between(1, MaxInFlight), label: counted("producer"), Always: true,
	},
	{
		Name: "window", Group: Producers, Help: "`numbers` of messages in flight per producer at full speed",
		Default: "1", parse: between(1, MaxInFlight),
	},
	{
		Name: "load", Group: Producers, Help: "named `loads`: " + strings.Join(loadNames(), ", ") + "; see Loads",
		parse: oneOf(loadNames()...), Implied: loadOf,
		apply: applyLoad,
	},
	{
		Name: "arrival", Group: Producers, Help: "`schedules` of a fixed rate: uniform, poisson",
		Default: "uniform",
	},
	{
		Name: "keys", Group: Producers, Ignores: NoQueues.Of, Help: "`ways` to choose a topic: uniform, rr, zipf:0.99",
		Default: "uniform",
	},
	{
		Name: "entropy", Group: Producers, Help: "random `shares` of the body, 0 to 1",
		Default: "1", parse: share,
	},
	{
		Name: "rate", Group: Producers,
		Help:  "offered `loads`: max, a share of it (50%), msg/s, a ramp (1k..20k) or bursts (1k:4s+20k:1s) (default max, then half of the slowest cell's)",
		label: rateLabel, Shape: compound(shape.ParseStages),
	},
	{
		Name: "neighbour", Group: Producers, Help: "`rates` in msg/s of a low-rate producer beside the load, whose latency is reported",
		parse: between(1, maxNeighbour), label: words("modest producer at %s msg/s"), Needs: secondProducer, Local: true,
		apply: func(c Levels, level string, given Given) {
			c["neighbour"] = level
			if !given("rate") {
				c["rate"] = "max"
			}
		},
	},
	{
		Name: "consumers", Group: Consumers, Help: "`numbers` of consumers in each consumer group",
		Default: "0", parse: between(0, MaxConsumers), label: counted("consumer"), Needs: consumable,
		applies: func(c Levels, given Given) bool { return given("consumers") || c["consumers"] == "" }, // a named load has its own
	},
	{
		Name: "read", Group: Storage, Help: "read `modes` beyond the tail cache: mmap, pread",
		Default: "mmap", Neutral: "mmap", parse: oneOf("mmap", "pread"), label: words("%s reads"),
		Needs: ownStore, Ignores: IsOther, Key: "readMode", BesideLoad: true,
	},
	{
		Name: "connections", Group: Producers, Help: "`numbers` of connections that the producers share (default one each)",
		parse: between(1, MaxInFlight), label: counted("connection"), Needs: brokers,
		Implied: func(level func(string) string) string { return level("producers") },
		apply: func(c Levels, level string, given Given) {
			c["connections"] = level
			if !given("producers") {
				c["producers"] = level
			}
		},
	},
	{
		Name: "groups", Group: Consumers, Help: "`numbers` of consumer groups; each gets every message",
		Default: "1", Neutral: "1", parse: between(1, MaxConsumers), label: counted("consumer group"), Needs: keepsMessages, Consumes: true,
	},
	{
		Name: "backlog", Group: Consumers, Help: "`sizes` of the backlog when the consumers begin",
		Default: "0", Neutral: "0B", parse: sizeFrom(0), label: except("%s backlog", "0B", "no backlog"), Needs: keepsMessages, Consumes: true,
	},
	{
		Name: "ack", Group: Consumers, Help: "pop instead of pull, with these `acks`: each (grpc only), batch, none",
		parse: oneOf("each", "batch", "none"), Consumes: true,
	},
	{
		Name: "payload", Group: Producers, Help: "`files` to use as the body, but for its first 32 bytes; each line of a .jsonl, or each piece of --size, is one",
		Local: true, apply: applyPayload, Implied: func(func(string) string) string { return "random" },
	},
	{
		Name: "retain", Group: Storage, Help: "`sizes` of log that a node keeps, for long runs; 0 keeps all",
		Default: "0", Neutral: "0B", parse: sizeFrom(MinRetain), label: except("%s retained", "0B", "no retention"),
		Needs: readable, Consumes: true,
	},
	{
		Name: "tier", Group: Storage, Help: "`buckets`: off, dir, s3, or s3+50ms with a delay",
		Default: "off", Neutral: "off", Needs: ownBrokers, Local: true,
	},
	{
		Name: "link_delay", Group: Storage, Help: "round-trip `times` between replicas",
		Default: "0", Neutral: "0s", parse: delay, label: except("%s link delay", "0s", "no link delay"),
		Needs: ownServers, Local: true, applies: replicated, nowhere: noReplicas,
	},
	{
		Name: "link_rate", Group: Storage, Help: "bandwidth between replicas, as `sizes` per second; 0 is unlimited",
		Default: "0", Neutral: "0B", parse: sizeFrom(128 << 10), label: except("%s/s link", "0B", "no link limit"),
		Needs: ownServers, Local: true, applies: replicated, nowhere: noReplicas,
	},
	{
		Name: "topic_kind", Group: Producers, Help: "`kinds` of topics: ordinary, batch (queue.type=BatchCQ), lite (default lite above 100000 topics)",
		Neutral: "ordinary", Blank: true, parse: oneOf("ordinary", "batch", "lite"), label: words("%s topics"), Needs: notEngine,
		apply: func(c Levels, level string, given Given) {
			c["topic_kind"] = level
			if level == "lite" && !given("queues") {
				c["queues"] = "1"
			}
		},
	},
	{
		Name: "compression", Group: Producers, Help: "`ways` in which clients compress a batch as a whole: none, lz4, zstd",
		Default: "none", Neutral: "none", parse: oneOf("none", "lz4", "zstd"), label: except("%s batches", "none", "no compression"),
		Needs: compressing,
	},
	{
		Name: "batch", Group: Producers, Help: "`numbers` of messages per request",
		Default: "1", Neutral: "1", parse: between(1, MaxBatch), Needs: rawRequests,
	},
	{
		Name: "header", Group: Producers, Help: "header `encodings`: json, binary",
		Default: "json", Neutral: "json", parse: oneOf(Headers...), Needs: rawRequests,
	},
	{
		Name: "target", Group: Systems, Help: "running `clusters`, each as HOST:PORT+HOST:PORT; own starts one",
		Default: "own", Neutral: "own", label: except("target %s", "own", "own broker"), Needs: brokers, BesideLoad: true,
	},
	{
		Name: Cluster, Group: Systems, Help: "`names` of the clusters to load, if the name server of --target has several",
		applies: atNameServer, nowhere: needsNameServer, BesideLoad: true, Free: true,
	},
	{
		Name: Disposable, Group: Systems, Help: "do not stop before --target deletes messages to make room", Switch: "yes",
		applies: atNameServer, nowhere: needsNameServer, BesideLoad: true,
	},
	{
		Name: "path", Group: Storage, Help: "`parts` of the engine: whole, or log without encoding, queues and index",
		Default: "whole", Neutral: "whole", Blank: true, parse: oneOf(Paths...), Needs: engineAlone,
	},
	{
		Name: "linger", Group: Systems, Help: "linger `times` of " + strings.Join(Lingers.Drivers(), ", ") + " and exec, instead of a search",
		Default: "0s,5ms", Neutral: "0s", Blank: true, BesideLoad: true,
		parse:   anyDuration,
		Ignores: func(driver string) bool { return IsOther(driver) && !takesLinger(driver) },
		applies: func(c Levels, given Given) bool {
			// A synchronous producer has nothing to send together: it would only be late.
			return given("linger") && takesLinger(c["driver"]) || Lingers.Of(c["driver"]) && c["window"] != "1"
		},
	},
	{
		Name: "sync_delay", Group: Storage, Help: "`times` added to each sync, as by a slower disk",
		Default: "0", Neutral: "0s", parse: delay, label: except("%s sync delay", "0s", "no sync delay"),
		Needs: ownRMQ, Key: "syncDelayMicros", value: inMicros, BesideLoad: true,
	},
	{
		Name: "masters", Group: Storage, Help: "`numbers` of masters, each with its own replicas and all topics",
		Default: "1", Neutral: "1", parse: between(1, 16), label: counted("master"), Needs: ownBrokers, Local: true, BesideLoad: true,
	},
	{
		Name: "objective", Group: Producers, Help: "`latencies` to keep at --rate, or else up to which rate: p99:10ms, e2e-p95:20ms",
		parse: parseObjective, label: objectiveLabel,
		apply: applyObjective, BesideLoad: true,
	},
	{
		Name: "fault", Group: Storage, Help: "`faults` that end the load, to measure loss and outage: " + strings.Join(faultNames(), ", "),
		Default: "none", Neutral: "none", parse: oneOf(faultNames()...), label: faultLabel,
		Needs: ownServers, Local: true, BesideLoad: true,
	},
	{
		Name: Replay, Group: Producers, Help: "`files` of rmqbench trace or CSV exports to send, each message at its time",
		parse: parseTrace, split: splitFiles, label: words("trace %s"), apply: applyTrace, Shape: traceShape, Local: true,
		Replaces: strings.Fields(`workload load rate duration warmup size topics queues producers window arrival keys
			payload batch backlog neighbour topic-kind every-topic workers`),
	},
	{
		Name: "speed", Group: Producers, Help: "`speeds` of --replay, such as 1,5 (default 1; with --objective the highest that keeps it)",
		parse: parseSpeed, Implied: speedOf,
		apply:   func(c Levels, level string, _ Given) { c["rate"] = level + "x" },
		applies: func(c Levels, _ Given) bool { return c[Replay] != "" },
		nowhere: "needs a trace: add --replay=FILE, or use --rate",
	},
	{
		Name: "dir", Group: Storage, Help: "`directories` for the stores, on the disks to measure (default OUT/data)",
		split: splitDirs, label: words("in %s"), Needs: freshStore, BesideLoad: true, Free: true,
	},
	{
		Name: "broker", Group: Storage, Help: "`builds` to run instead of mqbroker, as programs or their directories",
		split: splitBuilds, label: words("broker %s"), Needs: ownBrokers, BesideLoad: true, Free: true,
		applies: func(c Levels, _ Given) bool { return IsRMQ(c["driver"]) && c["target"] == "" },
		nowhere: "needs brokers of rmq that rmqbench starts: " + useOwnWire,
	},
	{Name: "tags", flag: "with-tags", Group: Producers, Help: "give each message a tag", Switch: "yes", Ignores: lacksProperties},
	{Name: "message_keys", flag: "with-keys", Group: Producers, Help: "give each message a key", Switch: "yes", Ignores: lacksProperties},
	{Name: "cache", flag: "drop-cache", Group: Consumers, Help: "read the backlog from the disk, not the page cache", Switch: "dropped"},
	{
		Name: FaultTime, Group: Storage, Help: "`times` of a fault that lasts (default 5s for freeze, 3s for slow, 40s for a degraded leader)",
		Neutral: "0s", Blank: true, parse: anyDuration, label: words("for %s"), BesideLoad: true,
		applies: func(c Levels, _ Given) bool { return FaultNamed(c["fault"]).Lasts > 0 },
		nowhere: "needs a fault that lasts: add one such as --fault=freeze",
	},
	{
		Name: After, Group: Storage, Help: "`times` of load after the outage of a fault; with 0 the load ends at the fault",
		Neutral: "0s", Blank: true, parse: anyDuration, label: words("%s of load after the outage"), Needs: ownBrokers, BesideLoad: true,
		applies: hasFault, nowhere: needsFault,
	},
	{
		Name: Prefill, Group: Storage, Help: "`sizes` of the log before the load of a fault",
		Neutral: "0B", Blank: true, parse: sizeFrom(0), label: words("%s of log"), Needs: ownBrokers, BesideLoad: true,
		applies: hasFault, nowhere: needsFault,
	},
}

func applyPayload(c Levels, path string, given Given) {
	c["payload"] = path
	c["entropy"] = "0"
	if given("size") {
		return
	}
	if bodies, err := shape.ReadBodies(path, 0); err == nil { // the plan rejects a file that cannot be read
		c["size"] = FormatSize(int64(shape.MeanSize(bodies)))
	}
}

const noReplicas = "is between replicas: use --repl=async, sync or raft"

func replicated(c Levels, _ Given) bool { return modes.Named(c["repl"]).Replicated() }

// Mode returns the name of a level of --repl in package modes. Of other brokers, "group" reads better than "raft".
func Mode(level string) string {
	if level == "group" {
		return modes.Raft
	}
	return level
}

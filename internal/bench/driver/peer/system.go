package peer

import (
	"context"
	"time"

	"rmq/internal/bench/harness"
	"rmq/internal/lab/wan"
	"rmq/internal/measure/results"
)

// System is one kind of server with its client.
type System interface {
	// Name is the driver's name: "kafka".
	Name() string
	// Setting returns the settings with which servers have to be started for a cell. An error explains in one line
	// what this system cannot do.
	Setting(c results.Cell) (Setting, error)
	// Missing names what is not installed below home, or returns "" if everything is there.
	Missing(home string) string
	// Start starts the processes through s.Launch, sets s.Addr and returns when they take messages.
	Start(ctx context.Context, s *Server) error
	// Connect returns a client of the servers at addr. The system is installed in home.
	Connect(ctx context.Context, home, addr string, c results.Cell) (Client, error)
	// Describe names the system, with the settings that decide what an acknowledgement means and costs.
	Describe(home string, c results.Cell) results.Target
	// JIT reports whether the server compiles its code while it runs. If so, the first load does not count.
	JIT() bool
}

// Loader is a system that comes with a session of its own, which takes the place of a [Client]. The
// [harness.SessionAbilities] of that session apply.
type Loader interface {
	// Load opens the session. frozen holds the process ids if the processes have been frozen since the last load.
	Load(ctx context.Context, addr string, frozen []int, c harness.Config) (harness.Session, error)
}

// Subdivided is a system with a counterpart of lite topics: its producers use [Message.Lite].
type Subdivided interface{ Subdivided() }

// Setting identifies a server: cells with the same setting share one.
type Setting struct {
	Flush string // async, sync; "" if it is set for each topic
	Nodes int    // that hold a message
	Repl  string // how they copy it, if the system has several ways

	Retain  int64     // bytes of messages that a node keeps; 0: all
	Network wan.Shape // between the nodes; see [Server.PeerHost]
	Variant string    // anything else that takes another server
}

// Retain returns the bytes of messages that a node keeps, 0 for all.
func Retain(c results.Cell) int64 { return c.Bytes(results.FactorRetain) }

// RetainEach returns the share of [Retain] of one queue, for systems that limit each.
func RetainEach(c results.Cell) int64 {
	return max(Retain(c)/int64(c.Topics*c.Queues), 1<<20)
}

// Network returns the link between the replicas of a cell.
func Network(c results.Cell) wan.Shape {
	return wan.Shape{RoundTrip: c.Duration(results.FactorLinkDelay), BytesPerS: c.Bytes(results.FactorLinkRate)}
}

// Delay is [Network] without a bandwidth limit. That applies to the connections which a node accepts. They are the link
// between two replicas only where one node leads all queues.
func Delay(c results.Cell) wan.Shape { return wan.Shape{RoundTrip: Network(c).RoundTrip} }

// Tunable is a system whose documentation names settings for throughput or latency; see [harness.DriverAbilities].Settings.
type Tunable interface {
	Settings(c results.Cell) []map[string]string
}

// Expiring is a system that needs help to keep no more than Setting.Retain. Expire is called once a second under load.
// Without Retain it is called after a measurement, whose messages are no longer needed.
type Expiring interface{ Expire(s *Server) }

// Client accesses one system as its users do.
type Client interface {
	// MakeTopics makes topics, each with the cell's number of queues.
	MakeTopics(ctx context.Context, topics []string) error
	RemoveTopics(ctx context.Context, topics []string) error
	// Producer returns a connection of its own to send over.
	Producer(ctx context.Context) (Producer, error)
	// Read passes all messages of a topic to take, each queue in the order of its offsets. It returns
	// [harness.ErrConsumed] where consumers have taken the messages out.
	Read(ctx context.Context, topic string, take func(queue int32, offset int64, body []byte)) error
	Close() error
}

// Batching is a [Client] whose producers may hold messages back for a batch, or share a queue on their way to the server.
type Batching interface {
	// Unbatched returns a producer that does neither, whatever the settings of the cell.
	Unbatched(ctx context.Context) (Producer, error)
}

// Apart is a [Client] or a [Producer] in a process of its own. The CPU time of that process counts as the client's.
type Apart interface{ PID() int }

// Producer is one connection that sends, for one goroutine at a time.
type Producer interface {
	// Send hands m over and returns before the answer, which is delivered through [Message.Done] or [Message.Await].
	// Send may block while the client takes no more.
	Send(m *Message)
	Close() error
}

// Nodes returns the number of nodes that hold a message of a cell, or an error if the system lacks that replication.
func Nodes(name string, c results.Cell) (int, error) {
	// Other brokers have a single node, and their own way to keep a majority.
	if m := c.Mode(); m.Known() && !m.HasSlaves() && !m.Plugin() {
		return m.Nodes, nil
	}
	return 0, unsupported("%s has no --repl=%s: use none or group", name, c.Repl)
}

// FactorLinger is the key in [results.Cell].Extra of the time that a client waits for more messages to send together.
// Without it that time is 0.
const FactorLinger = results.FactorLinger

// Linger is the level of FactorLinger.
func Linger(c results.Cell) time.Duration {
	return c.Duration(FactorLinger)
}

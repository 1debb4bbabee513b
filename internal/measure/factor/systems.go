package factor

import (
	"cmp"
	"slices"
	"strings"
)

// The drivers that rmqbench selects by itself. All others are known only by their rows.
const (
	Embedded   = "embedded"
	Wire       = "wire"
	Ours       = "ours"
	OursJava   = "ours-java"
	OursGRPC   = "ours-grpc"
	GRPC       = "grpc"
	Null       = "null"
	NullServer = "null-server"
	ExecPrefix = "exec:" // followed by a user's program
)

// Trait is a set of properties of a system. Without any it is another broker, which stores messages behind a network.
type Trait uint

// Traits.
const (
	RMQ          Trait = 1 << iota // the driver measures rmq
	InProcess                      // no network carries the messages
	Discards                       // nothing is stored
	Log                            // an embedded log that is compared with the engine
	External                       // a user's program starts and loads it
	NameServer                     // its --target is a name server of RocketMQ
	Remoting                       // its clients use RocketMQ's remoting protocol, with tags and keys
	RawRequests                    // rmqbench encodes the requests
	Pops                           // its consumers can pop
	Lingers                        // its client can wait for more messages to send together
	NeedsSearch                    // its client sends batches only with a setting of the search
	StartsSlowly                   // it has less throughput in short rounds than in long ones; see make bench-turns
	NoQueues                       // it has neither topics nor queues
	NoSegments                     // --segment has no counterpart
	PicksQueues                    // its client or server chooses the queue of a message, at least with one setting
	Compresses                     // its client can compress a batch as a whole
)

// System describes a level of the factor driver. Reports need it without linking the driver.
type System struct {
	Name   string
	label  string // in reports; "": Name
	Colour int    // in every chart of every run; 0 is rmq's, and gives any other system a free one
	Traits Trait
	// Weaker maps the durability class that rmq has with a flush and replication mode to a weaker one of this system.
	Weaker map[string]Guarantee
}

// Guarantee is a durability class, with the note that reports show.
type Guarantee struct{ Class, Note string }

var systems = []System{
	{Name: Embedded, label: "embedded driver", Traits: RMQ | InProcess},
	{Name: Wire, label: "rmq, raw requests", Traits: RMQ | NameServer | Remoting | Pops | RawRequests},
	{Name: Ours, label: "rmq", Traits: RMQ | NameServer | Remoting | Pops | Compresses},
	{Name: OursJava, label: "rmq, Java client", Traits: RMQ | PicksQueues | NoSegments},
	{Name: OursGRPC, label: "rmq, Java gRPC client", Traits: RMQ | PicksQueues | NoSegments},
	{Name: GRPC, label: "gRPC", Traits: RMQ | NameServer | Pops | PicksQueues},
	{Name: Null, label: "null driver", Colour: 6, Traits: Discards | InProcess},
	{Name: NullServer, label: "null server", Colour: 6, Traits: Discards | Remoting | RawRequests},

	{Name: "kafka", Colour: 1, Traits: Lingers | Compresses},
	{Name: "nats", Colour: 2, Traits: NeedsSearch | PicksQueues},
	{Name: "rabbitmq", Colour: 3, Traits: NeedsSearch | PicksQueues},
	{Name: "artemis", Colour: 7, Traits: StartsSlowly},
	{Name: "pulsar", Colour: 5, Traits: Lingers | StartsSlowly | PicksQueues | Compresses},
	{
		Name: "rocketmq", Colour: 4, Traits: NameServer | Remoting | Pops,
		Weaker: map[string]Guarantee{"D5": {Class: "D3s"}}, // its controller mode: only the master flushes
	},
	{Name: "rocketmq-dledger", Colour: 4, Traits: NameServer | Remoting},
	{Name: "rocketmq-java", Colour: 4, Traits: PicksQueues},
	{Name: "rocketmq-grpc", Colour: 4, Traits: PicksQueues},

	{
		Name: "pebble", Colour: 8, Traits: Log | InProcess | NoQueues,
		Weaker: map[string]Guarantee{
			"D1a": {"D0b", "pebble without sync acknowledges before it writes, which is weaker than the page cache"},
		},
	},
	{Name: "rocketmq-store", Colour: 4, Traits: Log | InProcess},
	{Name: "chronicle", Colour: 9, Traits: Log | InProcess | NoQueues | NoSegments},
}

// SystemOf returns the row of a driver. One that the table lacks, such as a user's, has only its name.
func SystemOf(driver string) System {
	if i := slices.IndexFunc(systems, func(s System) bool { return s.Name == driver }); i >= 0 {
		return systems[i]
	}
	if strings.HasPrefix(driver, ExecPrefix) {
		return System{Name: driver, Traits: External}
	}
	return System{Name: driver}
}

// Of reports whether a driver has all of the traits.
func (t Trait) Of(driver string) bool { return SystemOf(driver).Traits&t == t }

// Drivers returns the drivers of the table that have all of the traits.
func (t Trait) Drivers() (names []string) {
	for _, s := range systems {
		if t.Of(s.Name) {
			names = append(names, s.Name)
		}
	}
	return names
}

// IsRMQ reports whether a driver measures rmq.
func IsRMQ(driver string) bool { return RMQ.Of(driver) }

// IsLog reports whether a driver measures another embedded log.
func IsLog(driver string) bool { return Log.Of(driver) }

// IsOther reports whether a driver loads another system than rmq.
func IsOther(driver string) bool { return !RMQ.Of(driver) && !Discards.Of(driver) }

// lacksProperties reports whether a driver sends no tags and keys. In process they belong to the entries of queues.
func lacksProperties(driver string) bool {
	return NoQueues.Of(driver) || !InProcess.Of(driver) && !Remoting.Of(driver)
}

// takesLinger includes the programs of users, which get the time and may ignore it.
func takesLinger(driver string) bool { return Lingers.Of(driver) || External.Of(driver) }

// parseDriver accepts the name that reports give to [Ours]. Results keep the old one, so that their cells still match.
func parseDriver(text string) (string, error) {
	if text == driverLabel(Ours) {
		return Ours, nil
	}
	return text, nil
}

func driverLabel(driver string) string { return cmp.Or(SystemOf(driver).label, driver) }

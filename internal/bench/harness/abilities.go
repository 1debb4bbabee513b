package harness

import (
	"context"
	"time"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
)

// DriverAbilities declares the optional features of a [Driver]. A driver returns them from a method Abilities.
// Every field may be nil.
type DriverAbilities struct {
	// Can returns an *[UnsupportedError] for a cell that cannot be measured, else nil. If a driver has Can, a cell
	// that fails during measurement becomes a row with the reason, and the run goes on.
	Can func(c results.Cell) error
	// Shared reports whether the target may hold messages of others. The topics then get unique names.
	Shared func(c results.Cell) bool
	// Cold reports whether the server of a cell compiles its code while it runs and has had no load yet.
	// Its first load is then not measured.
	Cold func(c results.Cell) bool
	// Compiles reports whether the sessions of a cell have Counters.CompileNanos. The cell is then measured only once
	// that has nearly stopped growing.
	Compiles func(c results.Cell) bool
	// Keeps returns the name of a cell's server that stays until the run ends, and the disk space that it takes
	// meanwhile. Cells may share a server.
	Keeps func(c results.Cell) (server string, bytes int64)
	// Settings returns what the system's documentation recommends for the throughput or the latency of a cell, beside the
	// defaults. Each setting is a set of extra factors, and leaves the durability class as it is.
	Settings func(c results.Cell) []map[string]string
	// Referee returns the tool that can make the load of a cell at full speed; nil if there is none.
	Referee func(c results.Cell) *Referee
	// Version identifies the installed system, for Plan.SettingsDir. nil: it changes with this program.
	Version func(c results.Cell) string
	// Turn returns the shortest turn in which the target of a cell has the throughput of a long round. The driver must
	// then allow several sessions at once. nil or 0: each is measured alone.
	Turn func(c results.Cell) time.Duration
	// Join is SessionAbilities.Neighbour in another process, whose end closes the sender. c has only Cell and Topics.
	Join func(ctx context.Context, c Config, address string, ops []*Op) (Sender, error)
}

// SessionAbilities declares the optional features of a [Session]. A session returns them from a method Abilities,
// which is called after Open and after each Next. The zero value is a single node with one lane.
type SessionAbilities struct {
	// Lanes counts the paths that a sender uses in turn: message n of a worker takes lane n / Run % Lanes. Only the
	// messages of one lane are stored in the order in which they were sent. For both fields, 0 counts as 1.
	Lanes, Run int
	// BySlot is true if the session honours Config.BySlot.
	BySlot bool
	// Reorders is true if even the messages of one lane may be stored in another order.
	Reorders bool
	// Stock is true if the nodes are not ours: their documentation defines their acknowledgements.
	Stock bool
	// StoreDir has the files of all nodes; "" if it is not on this machine. Unless it is Config.Dir, the session has no Next.
	StoreDir string
	// Target has name, version and the settings that matter of the system under load; nil where they are unknown.
	Target *results.Target

	// Neighbour is Session.Sender for a modest producer beside the load, and is called once after it. The sender has one
	// connection of its own, and holds no message back for a batch. Its topic is the last of Config.Topics.
	// nil: cells with such a producer cannot be measured.
	Neighbour func(ops []*Op) (Sender, error)
	// NeighbourReorders is Reorders for that sender alone.
	NeighbourReorders bool
	// Remote names a driver with Join, so that this sender can have a process of its own. It may be zero.
	Remote Remote

	// Next ends the senders, all of whose messages have completed, and prepares for another load with the Workers and BySlot of c.
	// Verify follows only the last load. nil: each load needs a session of its own.
	Next func(c Config) error

	// Consume starts the consumers, at the beginning of every queue. nil: they cannot begin later than the load.
	Consume func(ctx context.Context) error
	// CaughtUp returns when every replica has all messages acknowledged before the call. nil: there are no replicas
	// to wait for.
	CaughtUp func(ctx context.Context) error
	// Indexed returns when the index of lite topics has every message and all lite topics of the cell. nil: there is
	// no such index.
	Indexed func(ctx context.Context) error
	// Events returns the new events of each node of rmq that responds, on the clock of this process. Calls come one at a
	// time. nil: there are only those of Config.Event.
	Events func(ctx context.Context) map[string]sendtime.Report
	// Fault prepares the fault of the cell, before the load. Neither Sync nor Verify follows. nil: there can be none.
	Fault func(ctx context.Context) (Victim, error)
	// Profile returns a CPU profile of each node by its name, from now on for d. nil: none are wanted.
	Profile func(ctx context.Context, d time.Duration) (map[string][]byte, error)
}

// driverAbilities returns the abilities that a driver declares.
func driverAbilities(d Driver) DriverAbilities {
	if d, ok := d.(interface{ Abilities() DriverAbilities }); ok {
		return d.Abilities()
	}
	return DriverAbilities{}
}

// AbilitiesOf returns the abilities that a session declares, with Lanes and Run of at least 1. A session that wraps
// another one starts from these.
func AbilitiesOf(s Session) (can SessionAbilities) {
	if declaring, ok := s.(interface{ Abilities() SessionAbilities }); ok {
		can = declaring.Abilities()
	}
	can.Lanes = max(1, can.Lanes)
	can.Run = max(1, can.Run)
	return can
}

package role

import (
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/server/witness"
)

// Config has the settings of a [Machine].
type Config struct {
	Failover  bool // until the next [Configure]
	Slave     bool // the configured role
	Symmetric bool // all nodes may be configured as slaves
	Learner   bool // this node stays a spare

	// EpochStep is the number of which epochs pass a multiple when the master changes.
	EpochStep int64
}

// Conn is a connection. The machine only compares it; nil is none.
type Conn any

// Observation is the condition of a node at one step.
type Observation struct {
	Disk  failover.State // the machine sets Alone
	Epoch int64          // the newest in the history of the log
	Lost  bool           // slaves may have acknowledged messages that the log has lost
	// Doubtful is set if a save that has failed may have reached the disk, where a restart would find it.
	Doubtful bool
	Loading  bool // the log must not change yet
	Fitness  Fitness
	// Rival is set while another node may be the master, and cannot be followed.
	Rival bool
	// Incomplete is set at a slave that has not had its master's whole log since it was empty.
	Incomplete bool

	Overdue bool // the partner has made no progress for this node's timeout
	Silent  bool // the session has ended, or was silent for a timeout
}

// Link describes a stream, and the node at its other end.
type Link struct {
	Conn Conn
	Node string // its random id
	// Beats is set if the stream was welcomed with automatic failover. Only then does it carry heartbeats and messages.
	Beats bool

	// From its last heartbeat:
	Heard   bool // there was one
	Willing bool // it may be a partner
	Paired  bool // it is the master, and this node its partner
	Holds   bool // it has a ticket
	Polled  bool // it has reported its witnesses
	Fitness Fitness

	// Of a slave:
	Confirmed bool           // it has confirmed over Conn, so it has saved this master as its partner
	CaughtUp  bool           // it has just reached a recent end of the log
	KeepsUp   bool           // it has done so for long enough that appends may wait for it
	Ticket    witness.Ticket // a new one, at the best witness that both nodes reach
	Better    bool           // that witness is better than the one of the present ticket
}

// Event is an input of [Machine.Step].
type Event interface {
	apply(m *Machine) error
}

// The tests of this package do not send these.
var _ = []Event{End{}, Restored{}}

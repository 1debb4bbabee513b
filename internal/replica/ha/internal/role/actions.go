package role

import (
	"log/slog"

	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/server/witness"
)

// Action is an output of [Machine.Step].
type Action any

// These have taken effect when they return, except that a message may be late or lost.
type (
	// Become changes the role, or the slaves for which a leader waits. A leader that gets another role acknowledges none of
	// the appends that wait, and ends its streams but Partner.
	Become struct {
		Role Role
		// Partner is the only slave whose confirmations count; nil: there is none.
		Partner Conn
		Rules   bool // see [State.Rules]
		Shows   Showing
		Expects bool // a slave is about to connect, and appends wait for it
	}
	// Send sends Message once the log up to Behind has been sent. A stream without heartbeats drops it.
	Send struct {
		Conn    Conn
		Message failover.Message
		Behind  int64
	}
	// Close applies and confirms nothing more from Conn.
	Close struct{ Conn Conn }
	// CloseAll ends all connections, so that the other nodes begin a new handshake.
	CloseAll struct{}
	// Log reports a decision.
	Log struct {
		Level slog.Level
		Text  string
		Peer  Conn
	}
)

// Role has the values of replication.Role, which this package must not import.
type Role int32

// The roles.
const (
	Follower Role = iota
	Leader
	ReadOnly
)

// Showing selects the records that readers see when a node begins to lead, where one copy does not count as stored.
type Showing int

// The choices.
const (
	Confirmed Showing = iota // those that they saw before
	Inherited                // all, if another master has written the last one: they have had two copies
	All
)

// These run in the background, and return as events.
type (
	// Claim checks that the disk is sound and that the witness responds, and then sends [Claiming]. It ends with [Claimed].
	Claim struct{ Ticket witness.Ticket }
	// Yield prepares a [HandOver] to the slave of Conn.
	Yield struct{ Conn Conn }
)

// These may fail. After a failed save either epoch file may be on the disk.
type (
	// Sync makes the whole log durable.
	Sync struct{}
	// CheckLoss fails if a promotion may lose messages, unless the operator has accepted that.
	CheckLoss struct{}
	// Confirm fails if the time of a promotion is over, or its caller has gone. Otherwise the caller is told of a success.
	Confirm struct{ Save SaveLead }
	// SaveLead saves that this node leads, also after a restart.
	SaveLead struct {
		Epoch Beginning
		Heard int64 // a new epoch is above it
		Rules bool
		// Replaces is set if a promotion takes the place of another node.
		Replaces bool
	}
	// SavePartner saves that this node leads only with a partner.
	SavePartner struct {
		Conn  Conn
		Saved failover.Saved
		Epoch Beginning
	}
	// SaveFollower saves that this node follows another. If that is a Successor, each hello releases it until it leads.
	SaveFollower struct {
		Master    Master
		Successor Conn
	}
	// Adopt truncates the log as the welcome of a master requires, and then saves.
	Adopt struct{ Saved failover.Saved }
)

// Beginning is the reason for a new epoch.
type Beginning int

// The reasons.
const (
	SameEpoch Beginning = iota
	Restarted
	TookOver // with all acknowledged messages
	Promoted // by an operator
)

// Master describes a node that leads, or has a newer log.
type Master struct {
	Epoch          int64
	Listen, Client string // its addresses
}

// Package failover has what two nodes with automatic failover send each other. Package role has the rules.
package failover

import "rmq/internal/server/witness"

// Phase is the part that a node plays.
type Phase string

// The phases.
const (
	Waiting Phase = "waiting" // it has no session, and rejects appends
	Elect   Phase = "elect"   // it has won a handshake, and waits for the first confirmation
	Master  Phase = "master"  // it acknowledges what its partner has confirmed
	Slave   Phase = "slave"   // it follows, as a partner or a spare
	Alone   Phase = "alone"   // it needs no other node, as any master without automatic failover

	// Starting is the phase of a master that does not lead yet. To other nodes it is Alone.
	Starting Phase = "starting"
	Closed   Phase = "closed"
)

// Saved is the machine's part of the epoch file.
type Saved struct {
	Alone   bool   `json:"alone,omitempty"`
	Partner string `json:"partner,omitempty"` // at a spare: its master
	Heard   int64  `json:"heard"`             // the newest epoch that the node knows of
}

// State describes a node's disk.
type State struct {
	Saved
	Node      string `json:"node"`
	LastEpoch int64  `json:"lastEpoch"` // of the last record
	End       int64  `json:"end"`       // of the log
	// Preferred breaks a tie between equal logs, so that a restart does not change the master.
	Preferred bool `json:"preferred,omitempty"`
}

// Hello is one side of a handshake.
type Hello struct {
	State
	Phase Phase `json:"phase"`
	// Fit decides between equal logs before Preferred.
	Fit bool `json:"fit"`
}

// Kind is the purpose of a message.
type Kind string

// The kinds of messages.
const (
	Offer   Kind = "offer"   // from the master: hold this ticket in place of any other
	Taken   Kind = "taken"   // the response
	Release Kind = "release" // continue alone
)

// Message travels in the stream between partners.
type Message struct {
	Kind   Kind           `json:"kind"`
	Ticket witness.Ticket `json:"ticket,omitzero"`
}

// Package witness decides which node of a master-slave pair continues after the two have lost contact. Any name server can
// be the witness, and it keeps nothing on disk. replication/DESIGN.md has the rules.
package witness

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
)

// Ticket is the right to ask one run of one witness. Both nodes of a pair hold it, in memory only.
type Ticket struct {
	Number  string `json:"number"`            // random; "": no ticket
	Witness string `json:"witness,omitempty"` // its address, for the log
	Run     string `json:"run,omitempty"`     // "": the pair has no witness
}

// Info is the response of a witness to a poll.
type Info struct {
	Addr string `json:"addr"`           // as the polling node reaches it
	Run  string `json:"run"`            // see [Witness.Run]
	Host string `json:"host,omitempty"` // the boot id of its machine
	// Replicas are the replication addresses of all nodes of the broker name, as they advertise them.
	Replicas []string `json:"replicas,omitempty"`
	// Master is the client address of the registered master, if that has sent a heartbeat in the last seconds.
	Master string `json:"master,omitempty"`
}

// FoundingPrefix begins the number of the ticket that gives an empty node the right to begin the log of a broker name.
const FoundingPrefix = "found:"

// RunningMaster rejects a promotion beside the master that clients reach at this address.
type RunningMaster string

func (m RunningMaster) Error() string {
	return fmt.Sprintf("not promoted: the master %s is running, and the messages that it has acknowledged alone would be lost: "+
		"switch over with mqadmin electMaster, or stop it first", string(m))
}

// Client is a node's access to the witnesses. Calls end with their context.
type Client interface {
	// Poll returns the witnesses that respond. One that hangs does not hide the others.
	Poll(ctx context.Context) []Info
	// Reach returns nil once the witness at addr has responded to a poll.
	Reach(ctx context.Context, addr string) error
	// Claim is [Witness.Claim] at addr. After an error the outcome is unknown.
	Claim(ctx context.Context, addr string, t Ticket, node string) (granted bool, err error)
}

// State describes a node with automatic failover, for its operator.
type State struct {
	// Phase is "alone", "master", "slave", "spare" or "waiting"; "" while automatic failover is off.
	Phase   string
	Partner string // the other node's id in the replication status; "" unless they are paired
	Witness string // the address of a witness at which the ticket can be claimed; "": none
	// SharedHost is set at a master whose witness runs on the host of one of the two nodes.
	SharedHost bool
	// Unready is the reason why a slave could not take over now; "": it could, or is not meant to.
	Unready string
	// Changes rises with each change of the phase, so that two readings show one between them.
	Changes uint64
}

// Limits of a witness's memory.
const (
	maxGrants = 1 << 16
	maxText   = 64
)

// Witness grants each ticket once. Safe for concurrent use.
type Witness struct {
	mu     sync.Mutex
	run    string
	grants map[string]string // the winner, by the ticket's number
}

// New returns a witness in a new run.
func New() *Witness {
	return &Witness{run: rand.Text(), grants: map[string]string{}}
}

// Run returns the run id. It changes whenever the witness forgets its grants.
func (w *Witness) Run() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.run
}

// Claim grants a ticket of this run to the first node, and again if that node repeats its claim.
func (w *Witness) Claim(t Ticket, node string) (granted bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t.Run != w.run || max(len(t.Number), len(node)) > maxText || t.Number == "" || node == "" {
		return false
	}
	if winner, ok := w.grants[t.Number]; ok {
		return winner == node
	}
	w.grants[t.Number] = node
	if len(w.grants) > maxGrants {
		w.run = rand.Text()
		clear(w.grants)
	}
	return true
}

// Package modes is the registry of replication modes. Brokers, test clusters, benchmarks and reports read the properties
// of a mode here, and compare no names. It imports nothing of rmq, so that a report needs no engine.
//
// Five modes are built in. A broker program adds its own with replication.Register. Other programs, such as rmqbench and
// mqadmin, [Add] those from the broker or the run that describes them.
package modes

import (
	"path"
	"strconv"
	"strings"
)

// The names of the built-in modes.
const (
	None  = "none"
	Async = "async"
	Sync  = "sync"
	Raft  = "raft"

	SyncFailover = "sync-failover"
)

// Mode describes one way to keep a log on other machines.
type Mode struct {
	Name  string `json:"name"`  // in flags, keys and results: a lower-case word
	Label string `json:"label"` // in reports
	Nodes int    `json:"nodes"` // in a test or a benchmark
	// Elects is set if the nodes elect a new leader by themselves. Followers then forward requests to it.
	Elects bool `json:"elects,omitempty"`
	// TakesOver is set instead if a follower replaces a dead leader by itself, and no majority has agreed on their log.
	TakesOver bool `json:"takes_over,omitempty"`
	// AsyncClass and SyncClass are its durability classes under asynchronous and synchronous flush, see results.Class.
	AsyncClass string `json:"async_class"`
	SyncClass  string `json:"sync_class"`

	role   string // brokerRole of the master, if the mode has one
	key    string // the setting that selects it; "": the role, or else replicationMode
	format string // of a log that is no plain commit log
}

// builtIn is in the order of the constants of replication.Mode.
var builtIn = []Mode{
	{Name: None, Label: "1 node", Nodes: 1, AsyncClass: "D1a", SyncClass: "D1", role: "ASYNC_MASTER"},
	{Name: Async, Label: "async slave", Nodes: 2, AsyncClass: "D2", SyncClass: "D1+lag", role: "ASYNC_MASTER"},
	{Name: Sync, Label: "sync slave", Nodes: 2, AsyncClass: "D3", SyncClass: "D3f", role: "SYNC_MASTER"},
	{
		Name: Raft, Label: "raft, 3 nodes", Nodes: 3, Elects: true, AsyncClass: "D4", SyncClass: "D5",
		key: "enableDLegerCommitLog=true", format: "raft",
	},
	{
		Name: SyncFailover, Label: "sync slave, failover", Nodes: 2, TakesOver: true, AsyncClass: "D3", SyncClass: "D3f",
		role: "SYNC_MASTER", key: "enableControllerMode=true",
	},
}

// class has what a mode needs for a durability class.
type class struct {
	nodes int  // at least
	waits bool // an acknowledgement waits for another node
}

var classes = map[string]class{
	"D1a":    {nodes: 1},
	"D1":     {nodes: 1},
	"D2":     {nodes: 2},
	"D1+lag": {nodes: 2},
	"D3":     {nodes: 2, waits: true},
	"D3s":    {nodes: 2, waits: true},
	"D3f":    {nodes: 2, waits: true},
	"D4":     {nodes: 3, waits: true},
	"D5":     {nodes: 3, waits: true},
}

// Known reports whether m is a mode of the registry, and not the zero Mode that [Named] returns for other names.
func (m Mode) Known() bool { return m.Nodes > 0 }

// Plugin reports whether m was added to the built-in modes.
func (m Mode) Plugin() bool { return m.Known() && m.role == "" && m.key == "" }

// Replicated reports whether other nodes have a copy of the log.
func (m Mode) Replicated() bool { return m.Nodes > 1 }

// Waits reports whether an acknowledgement waits for another node.
func (m Mode) Waits() bool { return classes[m.SyncClass].waits }

// Lags reports whether the other nodes may lack acknowledged messages.
func (m Mode) Lags() bool { return m.Replicated() && !m.Waits() }

// FailsOver reports whether another node may lead at any moment, without an operator. Followers then forward requests,
// all nodes share their settings, and a node that has lost the lead makes clients retry.
func (m Mode) FailsOver() bool { return m.Elects || m.TakesOver }

// Consensus reports whether a record counts only once a majority has it. A new leader then has, and shows, all that its
// predecessors have committed. Otherwise a leader may go on alone, and its successor may lack the end of its log.
func (m Mode) Consensus() bool { return m.Elects }

// Promotes reports whether a leader's epoch also rises when it restarts, so that only a promotion marks a new leader.
func (m Mode) Promotes() bool { return m.HasSlaves() || !m.FailsOver() }

// HasSlaves reports whether a master has slaves, which an operator can promote.
func (m Mode) HasSlaves() bool { return m.Replicated() && m.role != "" }

// WaitsForSlave reports whether a master acknowledges nothing while it has no slave.
func (m Mode) WaitsForSlave() bool { return m.HasSlaves() && m.Waits() && !m.TakesOver }

// HasMembers reports whether dLegerPeers lists the nodes. Otherwise brokerRole makes each a master or a slave.
func (m Mode) HasMembers() bool { return m.Known() && m.role == "" }

// Format returns the format of the log in a store's manifest. It is "" for a plain commit log, which Apache RocketMQ opens.
func (m Mode) Format() string { return m.format }

// Dir returns the directory of a node's store. A log of another format than the plain one is in a directory of its own
// below root, so that no broker opens it by mistake.
func (m Mode) Dir(root, id string) string {
	if m.format == "" {
		return root
	}
	return path.Join(root, m.format+"-"+id)
}

// Key returns the setting that selects m, at the leader if the nodes differ.
func (m Mode) Key() string {
	switch {
	case m.key != "":
		return m.key
	case m.role != "":
		return "brokerRole=" + m.role
	}
	return "replicationMode=" + m.Name
}

// Keys returns the settings of node i, from 0 on, of the broker of that name. peers has the replication address of every
// node.
func (m Mode) Keys(brokerName string, i int, peers []string) []string {
	if m.HasMembers() {
		members := make([]string, len(peers))
		for j, addr := range peers {
			members[j] = NodeID(j) + "-" + addr
		}
		return []string{
			m.Key(),
			"dLegerGroup=" + brokerName,
			"dLegerPeers=" + strings.Join(members, ";"),
			"dLegerSelfId=" + NodeID(i),
		}
	}

	role := m.role
	if i > 0 {
		role = "SLAVE"
	}
	keys := []string{"brokerRole=" + role, "brokerId=" + strconv.Itoa(i)}
	if m.key != "" {
		keys = append(keys, m.key)
	}
	return keys
}

// NodeID returns the id of node i, as dLegerPeers has it.
func NodeID(i int) string { return "n" + strconv.Itoa(i) }

// Package modes is the table of replication modes. Brokers, clusters for tests, benchmarks and reports read the
// properties of a mode here. It imports nothing of rmq, so that a report needs no engine.
package modes

import "slices"

// Mode describes one way to keep a log on other machines.
type Mode struct {
	Name  string // in flags, results and the status of a node
	Label string // in reports
	Nodes int    // that keep the log in a test or a benchmark
	// Elects is set if the nodes elect their leader. Otherwise an operator promotes a slave.
	Elects bool
	// Waits is set if an acknowledgement waits for another node.
	Waits bool
	// AsyncClass and SyncClass are its durability classes under asynchronous and synchronous flush, see results.Class.
	AsyncClass, SyncClass string
}

// all is in the order of the constants of replication.Mode.
var all = []Mode{
	{Name: "none", Label: "1 node", Nodes: 1, AsyncClass: "D1a", SyncClass: "D1"},
	{Name: "async", Label: "async slave", Nodes: 2, AsyncClass: "D2", SyncClass: "D1+lag"},
	{Name: "sync", Label: "sync slave", Nodes: 2, Waits: true, AsyncClass: "D3", SyncClass: "D3f"},
	{Name: "raft", Label: "raft, 3 nodes", Nodes: 3, Elects: true, Waits: true, AsyncClass: "D4", SyncClass: "D5"},
}

// At returns the mode at a place in the table.
func At(i int) Mode { return all[i] }

// Names returns the names of all modes, in the order of the table.
func Names() (names []string) {
	for _, m := range all {
		names = append(names, m.Name)
	}
	return names
}

// Named returns the mode of a name. For any other name it returns the zero Mode, which has no nodes.
func Named(name string) Mode {
	if i := slices.IndexFunc(all, func(m Mode) bool { return m.Name == name }); i >= 0 {
		return all[i]
	}
	return Mode{}
}

// Replicated reports whether other nodes have a copy of the log.
func (m Mode) Replicated() bool { return m.Nodes > 1 }

// HasSlaves reports whether a master has slaves, which an operator promotes.
func (m Mode) HasSlaves() bool { return m.Replicated() && !m.Elects }

// WaitsForSlave reports whether a master acknowledges nothing while it has no slave.
func (m Mode) WaitsForSlave() bool { return m.HasSlaves() && m.Waits }

// Lags reports whether the other nodes may lack acknowledged messages.
func (m Mode) Lags() bool { return m.Replicated() && !m.Waits }

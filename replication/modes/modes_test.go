package modes

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func fresh(t *testing.T) Mode {
	t.Helper()
	t.Cleanup(func() { registry.modes.Store(nil) })
	return Mode{Name: "chain", Label: "链, 3 nodes", Nodes: 3, AsyncClass: "D4", SyncClass: "D5"}
}

// Proves that a description carries a mode to another program, and that the built-in modes keep their places.
func TestDescribe(t *testing.T) {
	chain := fresh(t)
	require.Equal(t, "[]", Describe(Plugins()...))
	require.False(t, Named("chain").Known())

	require.NoError(t, AddDescribed(Describe(chain)))
	require.Equal(t, []string{None, Async, Sync, Raft, SyncFailover, "chain"}, Names())
	require.Equal(t, []Mode{chain}, Plugins())

	relabelled := chain
	relabelled.Label = "another"
	require.NoError(t, Add(relabelled))
	require.Equal(t, chain, Named("chain"))
}

// Proves that no description replaces a mode, claims a class that its nodes cannot give, or grows the registry without limit.
func TestAddRejects(t *testing.T) {
	chain := fresh(t)
	require.NoError(t, Add(chain))
	for want, change := range map[string]func(*Mode){
		`"chain" exists`:    func(m *Mode) { m.Nodes = 5 },
		`"raft" exists`:     func(m *Mode) { m.Name, m.Elects = Raft, true },
		"lower-case":        func(m *Mode) { m.Name = "../x" },
		`other than "group`: func(m *Mode) { m.Name = "group" },
		"label":             func(m *Mode) { m.Label = "<b>" },
		"use 1 to 9":        func(m *Mode) { m.Nodes = 0 },
		`"D9" is unknown`:   func(m *Mode) { m.SyncClass, m.AsyncClass = "D9", "D9" },
		"needs 3 nodes":     func(m *Mode) { m.Nodes = 2 },
		"only one waits":    func(m *Mode) { m.AsyncClass = "D2" },
	} {
		m := chain
		change(&m)
		require.ErrorContains(t, Add(m), want)
	}
	require.Error(t, AddDescribed("Usage: mqbroker"))

	for i := len(Names()); i < maxModes; i++ {
		chain.Name = fmt.Sprint("chain", i)
		require.NoError(t, Add(chain))
	}
	chain.Name = "one-more"
	require.ErrorContains(t, Add(chain), "at most 64")
}

// Proves what the other packages read of each mode.
func TestProperties(t *testing.T) {
	require.NoError(t, Add(fresh(t)))
	peers := []string{"a:1", "b:1"}
	members := "dLegerGroup=g dLegerPeers=n0-a:1;n1-b:1 dLegerSelfId=n1"
	for name, want := range map[string]string{
		None:    "lags=false slaves=false members=false /r brokerRole=ASYNC_MASTER [brokerRole=SLAVE brokerId=1]",
		Async:   "lags=true slaves=true members=false /r brokerRole=ASYNC_MASTER [brokerRole=SLAVE brokerId=1]",
		Sync:    "lags=false slaves=true members=false /r brokerRole=SYNC_MASTER [brokerRole=SLAVE brokerId=1]",
		Raft:    "lags=false slaves=false members=true /r/raft-n1 enableDLegerCommitLog=true [enableDLegerCommitLog=true " + members + "]",
		"chain": "lags=false slaves=false members=true /r replicationMode=chain [replicationMode=chain " + members + "]",

		SyncFailover: "lags=false slaves=true members=false /r enableControllerMode=true [brokerRole=SLAVE brokerId=1 enableControllerMode=true]",
	} {
		m := Named(name)
		require.NoError(t, m.validate())
		require.Equal(t, name == "chain", m.Plugin())
		require.Equal(t, want, fmt.Sprintf("lags=%t slaves=%t members=%t %s %s %v",
			m.Lags(), m.HasSlaves(), m.HasMembers(), m.Dir("/r", "n1"), m.Key(), m.Keys("g", 1, peers)))
	}
}

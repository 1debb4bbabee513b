package storage

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Proves what the memberships of a group say of a member that is in it without a vote, or is not in it: whether it is on its way back
// in, and whether it had a vote before.
func TestMemberHistory(t *testing.T) {
	// n is member n3 in each membership, oldest first: its incarnation, with v if it votes; - if it is no member.
	for _, c := range []struct {
		name, n        string
		returns, voted bool
	}{
		{"let in again", "1v 1 - 2", false, true},
		{"let in again twice", "1v 1 - 2 2v 2 - 3", false, true},
		{"the leader has died after it took the vote", "1v 1", false, true},
		{"the leader has died after it removed the old incarnation", "1v 1 -", true, true},
		{"so it has, and others came and went since", "1v 1 1 - - -", true, true},
		{"removed by an operator", "1v -", false, false},
		{"removed by an operator while it had no vote", "1 -", false, true},
		{"removed by an operator while it was to get its vote back", "1v 1 - 2 -", false, true},
		{"removed, and back by itself", "1v - 2", false, false},
		{"added without a vote", "- 1", false, false},
		{"added without a vote, with an older directory", "- 1 - 2", false, false},
		{"removed and added again", "1v - 1 - 2", false, false},
		{"older memberships are forgotten", "2", false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var m Memberships
			for i, text := range strings.Fields(c.n) {
				conf := raft.Configuration{Servers: []raft.Server{{ID: "n0#1", Address: "a"}}}
				if text != "-" {
					s := raft.Server{ID: raft.ServerID("n3#" + strings.TrimSuffix(text, "v")), Address: "b", Suffrage: raft.Nonvoter}
					if strings.HasSuffix(text, "v") {
						s.Suffrage = raft.Voter
					}
					conf.Servers = append(conf.Servers, s)
				}
				m.list = append(m.list, membership{uint64(i + 1), raft.EncodeConfiguration(conf)})
			}
			require.Equal(t, c.returns, m.Returns("n3"))
			require.Equal(t, c.returns, m.anyReturning())
			if !strings.HasSuffix(c.n, "-") {
				require.Equal(t, c.voted, m.Voted("n3"))
			}
		})
	}
}

// Proves that the newest membership follows appends and truncations, and can be read under the lock that a save holds.
func TestNewestMembership(t *testing.T) {
	var m Memberships
	requireNewest := func(want uint64) {
		m.mu.Lock()
		defer m.mu.Unlock()
		_, index := m.Newest()
		require.Equal(t, want, index)
	}
	for _, index := range []uint64{3, 7, 5} {
		m.note(FrameConfig, index, raft.EncodeConfiguration(raft.Configuration{}))
	}
	requireNewest(7)
	m.cut(6)
	requireNewest(5)
	m.cut(1)
	requireNewest(0)
}

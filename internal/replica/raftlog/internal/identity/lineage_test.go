package identity

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/replica/raftlog/internal/transport"
)

// Proves what follows for logs without a common entry.
func TestCompareLineages(t *testing.T) {
	group := transport.Lineage{Origin: transport.Origin{ID: "a", Index: 50}, First: 100, Mark: transport.Mark{Index: 200, Term: 5, End: 2000, Sum: 1}}
	for name, c := range map[string]struct {
		other transport.Lineage
		want  kinship
	}{
		"empty":                   {transport.Lineage{First: 1, Searched: 1}, undecided},
		"opening":                 {transport.Lineage{Origin: transport.Origin{ID: "a"}}, related},
		"opening stranger":        {transport.Lineage{Origin: transport.Origin{ID: "b"}}, unrelated},
		"away since the upgrade":  {transport.Lineage{First: 1, Mark: transport.Mark{Index: 40, Term: 2, End: 400, Sum: 1}, Searched: 1}, undecided},
		"earlier in a later term": {transport.Lineage{First: 1, Mark: transport.Mark{Index: 40, Term: 6, End: 400, Sum: 1}}, unrelated},
		"source of a conversion":  {transport.Lineage{First: 300, Mark: transport.Mark{Index: 400, Term: 6, End: 900, Sum: 1}}, unrelated},
		"past the origin":         {transport.Lineage{First: 300, Mark: transport.Mark{Index: 400, Term: 6, End: 4000, Sum: 1}, Searched: 1}, unrelated},
		"snapshots lost":          {transport.Lineage{First: 300, Mark: transport.Mark{Index: 400, Term: 6, End: 4000, Sum: 1}, Searched: 300}, undecided},
	} {
		require.Equal(t, c.want, compare(&group, &c.other), name)
		require.Equal(t, c.want, compare(&c.other, &group), name)
	}
}

// Proves that an empty member chooses between two origins only by a leader.
func TestEmptyMemberBetweenOrigins(t *testing.T) {
	others := map[string]*PeerInfo{"n0": {Origin: "a"}, "n1": {Origin: "b"}}
	_, err := oneOrigin(others)
	require.ErrorContains(t, err, "n0, n1 have different origins")
	others["n0"].Leader = "n0#1"
	got, err := oneOrigin(others)
	require.NoError(t, err)
	require.Equal(t, map[string]*PeerInfo{"n0": others["n0"]}, got)
}

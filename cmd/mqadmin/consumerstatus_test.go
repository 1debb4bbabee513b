package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// Proves that consumerStatus calls a group sound only if all members have responded, and reports a conflict in any case.
func TestVerdictNeedsAllMembers(t *testing.T) {
	verdict := func(silent []string, tags ...string) string {
		g := &groupState{Silent: silent}
		for i, tag := range tags {
			subs := []protocol.SubscriptionData{{Topic: "%RETRY%g"}, {Topic: "T", SubString: tag}}
			g.Members = append(g.Members, &memberState{ClientID: tag, Subscriptions: subs[min(i, 1):]})
		}
		g.compare(false)
		var p page
		g.text(&p)
		return p.String()
	}
	require.Regexp(t, `(?s)Same subscription.*Rebalance OK`, verdict(nil, "a", "a"))
	require.NotRegexp(t, `Same|OK`, verdict([]string{"x", "y"}))
	require.NotRegexp(t, `Same|OK`, verdict([]string{"x"}, "a", "a"))
	require.Contains(t, verdict([]string{"x"}, "a", "b"), "WARN: Different subscription")
}

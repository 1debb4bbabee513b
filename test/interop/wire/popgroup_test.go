//go:build interop

package wire

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/test/internal/goclient"
)

// Proves that a Java client of 5.x pops once mqadmin has said so, and that its group may have members that pull, and others that speak gRPC: all
// have a share of the messages, and none is missing, also after those that pull have left.
func TestPopGroup(t *testing.T) {
	if short() {
		t.Skip("left out of the short form: brokers wait half a minute after a member that pulled has left")
	}
	s := ourServer5(t)
	s.topic(t, "Shared", "NORMAL")
	s.group(t, "shares", 16, false)
	client54.admin(t, s.namesrv, "setConsumeMode", "-b", s.broker, "-t", "Shared", "-g", "shares", "-m", "POP", "-q", "-1")
	producer := (&goclient.Cluster{T: t, NameServer: s.namesrv, Brokers: []string{s.broker}, Patience: time.Minute}).Producer()
	sent := 0
	send := func(n int) {
		sent += n
		goclient.Produce(t, producer, "Shared", sent-n, sent)
	}
	got := func(f *flow) (bodies []string) {
		f.each("GOT", func(s said) bool { bodies = append(bodies, s.fields[2]); return true })
		return bodies
	}
	started := func(f *flow) {
		labtest.Eventually(t, time.Minute, "a Java consumer starts", func() (yes bool) {
			f.each("STARTED", func(said) bool { yes = true; return false })
			return yes
		})
	}
	pops := startFlowWith(t, client54, []string{"-Dassigned"}, "mixed.Main", s.namesrv, "shares", "Shared")
	started(pops)
	send(50)
	labtest.Eventually(t, time.Minute, "all messages are popped", func() bool { return len(got(pops)) == 50 })

	pulls := startFlow(t, client49, "mixed.Main", s.namesrv, "shares", "Shared")
	started(pulls)
	var calls *program
	if cmd := languages(t)["java"]; cmd != nil {
		calls = converse(t, "java", cmd, s.endpoints, "Shared")
		calls.do("push group=shares topic=Shared")
	}
	all := func() []string {
		return slices.Sorted(slices.Values(slices.Concat(got(pops), got(pulls), calls.bodies("shares"))))
	}
	await := func() {
		labtest.Eventually(t, 90*time.Second, "all messages", func() bool { return len(slices.Compact(all())) == sent })
		t.Logf("of %d messages %d came by pop, %d by pull, %d by gRPC", sent, len(got(pops)), len(got(pulls)), len(calls.bodies("shares")))
	}
	labtest.Eventually(t, 90*time.Second, "each member has had messages", func() bool {
		send(10)
		return len(got(pops)) > 50 && len(got(pulls)) > 0 && len(calls.bodies("shares")) > 0
	})
	await()
	require.NoError(t, pulls.in.Close()) // it ends with its input
	require.NoError(t, pulls.AwaitEnd(time.Minute))
	send(50)
	await()
	require.Less(t, len(all()), sent+sent/10, fmt.Sprintf("of %d messages some came twice", sent))
}

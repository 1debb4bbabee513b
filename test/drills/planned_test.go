//go:build drills

package drills

import (
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/ledger"
)

const (
	javaRouteLife = 35 * time.Second // after it every Java client has fetched a new route
	stopGrace     = 90 * time.Second // as in the systemd unit and the chart
	longestPause  = 3 * time.Second  // from the start of a send to its delivery
)

// Proves that unmodified Java clients with default settings do not notice the manual's switch-over and rolling restart:
// no plain send fails, no message is missed or comes twice, and none takes more than 3 s.
func TestPlanned(t *testing.T) {
	for name, scenario := range map[string]func(t *testing.T){
		"switch-sync":      func(t *testing.T) { plannedPair(t, false).underJava((*planned).switchOvers) },
		"switch-failover":  func(t *testing.T) { plannedPair(t, true).underJava((*planned).switchOvers) },
		"restart-sync":     func(t *testing.T) { plannedPair(t, false).underJava((*planned).rollingRestarts) },
		"restart-failover": func(t *testing.T) { plannedPair(t, true).underJava((*planned).rollingRestarts) },
		"restart-raft":     func(t *testing.T) { plannedGroup(t).underJava((*planned).rollingRestarts) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(t)
		})
	}
}

// planned is the nodes of one broker name under maintenance.
type planned struct {
	*deployment
	t         *testing.T
	cl        *client.Client
	failsOver bool
}

func plannedPair(t *testing.T, failsOver bool) *planned {
	var flags []string
	if failsOver {
		flags = []string{"--enableControllerMode=true"}
	}
	c := newCluster(t, 2, []string{"conf/2m-2s-sync/broker-a.properties", "conf/2m-2s-sync/broker-a-s.properties"}, flags...)
	c.start(t)
	return &planned{deployment: c, t: t, cl: c.connect(t), failsOver: failsOver}
}

func plannedGroup(t *testing.T) *planned {
	c, _, cl := startGroup(t, 2)
	return &planned{deployment: c, t: t, cl: cl, failsOver: true}
}

func (p *planned) leader() *node { return awaitLeads(p.t, p.cl, p.brokers, nil) }

func (p *planned) followers() []*node {
	leader := p.leader()
	return slices.DeleteFunc(slices.Clone(p.brokers), func(n *node) bool { return n == leader })
}

func (p *planned) awaitReady() {
	for _, n := range p.brokers {
		labtest.Eventually(p.t, time.Minute, n.addr()+" is ready", func() bool {
			code, _ := n.page(p.t, "/readyz")
			return code == http.StatusOK
		})
	}
}

func (p *planned) switchOver() {
	old := p.leader()
	p.t.Logf("%s switch-over from %s", time.Now().Format(time.StampMilli), old.addr())
	out, err := mqadmin(p.t, "electMaster", "-n", p.nameServers(), "-b", p.followers()[0].addr())
	require.NoError(p.t, err, out)
	awaitLeads(p.t, p.cl, p.brokers, old)
	p.awaitReady()
}

// switchOvers changes the master ten times: before any client has moved, after some have, and after all have.
func (p *planned) switchOvers() {
	pauses := []time.Duration{2 * time.Second, javaRouteLife / 2, javaRouteLife}
	for i := range 10 {
		p.switchOver()
		time.Sleep(pauses[i%len(pauses)])
	}
}

func (p *planned) rollingRestarts() {
	for round := range rounds(p.t) {
		if round > 0 {
			time.Sleep(javaRouteLife / 2) // so that the node which started last has clients again
		}
		for _, n := range append(p.followers(), p.leader()) {
			if !p.failsOver && n == p.leader() {
				p.switchOver()
			}
			began := time.Now()
			require.NoError(p.t, n.Stop(stopGrace))
			p.t.Logf("%s stop of %s took %.1f s", began.Format(time.StampMilli), n.addr(), time.Since(began).Seconds())
			require.Zero(p.t, n.ExitCode())
			n.start(p.t)
			p.awaitReady()
		}
	}
}

// underJava runs a procedure under the traffic of each release line, which has a topic of its name.
func (p *planned) underJava(procedure func(*planned)) {
	t := p.t
	p.awaitReady()
	var apps []*cluster.Process
	for _, line := range javaLines {
		// On a busy machine the first leader of a group may not last.
		labtest.Eventually(t, time.Minute, "the topic is made", func() bool { return tryCreateTopic(t, p.cl, p.leader(), line, 4) == nil })
		apps = append(apps, p.startSteady(line))
	}
	for _, app := range apps {
		p.awaitOutput(app, "READY")
	}

	from := time.Now()
	procedure(p)
	time.Sleep(javaRouteLife)
	to := time.Now()
	time.Sleep(2 * longestPause)
	for _, app := range apps {
		require.True(t, app.Running(), "%s has ended", app.Name)
		app.Kill()
		parseSteady(app.Output(), from, to).judge(t, app.Name)
	}
}

// pops reports whether the clients of a release line can pop.
func pops(line string) bool { return !strings.Contains(line, "49") }

// javaStarts admits one starting JVM at a time. A client with default settings does not start on a busy machine.
var javaStarts sync.Mutex

func (p *planned) startSteady(line string) *cluster.Process {
	javaStarts.Lock()
	defer javaStarts.Unlock()
	argv, ok := javaCommand(p.t, line, "flow.Steady", p.nameServers(), line)
	require.True(p.t, ok, "install a JDK and Maven, and run `make drills-planned`")
	if pops(line) {
		out, err := mqadmin(p.t, "updateSubGroup", "-n", p.nameServers(), "-b", p.leader().addr(), "-g", line+"-pop")
		require.NoError(p.t, err, out)
		out, err = mqadmin(p.t, "setConsumeMode", "-n", p.nameServers(), "-b", p.leader().addr(), "-t", line, "-g", line+"-pop", "-m", "POP")
		require.NoError(p.t, err, out)
		argv = slices.Insert(argv, 1, "-Dpop=true")
	}
	app, err := cluster.Launch(p.t.TempDir(), line, exec.Command(argv[0], argv[1:]...))
	require.NoError(p.t, err)
	p.t.Cleanup(app.Kill)
	p.awaitOutput(app, "SENT")
	return app
}

func (p *planned) awaitOutput(app *cluster.Process, word string) {
	labtest.Eventually(p.t, 2*time.Minute, app.Name+" prints "+word, func() bool {
		time.Sleep(100 * time.Millisecond) // it reads all again
		text := app.Output()
		require.True(p.t, app.Running(), text)
		return strings.Contains(text, word)
	})
}

const sendFailed = "FAILED"

// steadySend is one send of flow.Steady.
type steadySend struct {
	kind, key string
	began     time.Time
	status    string
	line      string
}

// steadyRun is the output of flow.Steady.
type steadyRun struct {
	sends   []steadySend
	history ledger.History // each kind of consumer is a group
}

// parseSteady leaves out the sends outside from and to, and the repeated deliveries before from.
func parseSteady(output string, from, to time.Time) *steadyRun {
	r := &steadyRun{}
	for line := range strings.Lines(output) {
		f := strings.Fields(line)
		if len(f) < 4 {
			continue
		}
		millis, err := strconv.ParseInt(f[3], 10, 64)
		at := time.UnixMilli(millis)
		switch {
		case err != nil:
		case f[0] == "GOT":
			r.history.Send(ledger.Message{ID: f[2]}) // a send is printed only once it has ended
			r.history.Deliver(f[2], ledger.Delivery{Group: f[1], Arrived: at, Finished: true, Acked: from})
		case f[0] == "SENT" && len(f) > 4 && at.After(from) && at.Before(to):
			r.sends = append(r.sends, steadySend{kind: f[1], key: f[2], began: at, status: f[4], line: line})
			r.history.Send(ledger.Message{ID: f[2]})
			if f[4] != sendFailed {
				r.history.Ack(f[2])
			}
		}
	}
	return r
}

func (r *steadyRun) judge(t *testing.T, name string) {
	counts := map[string]map[string]int{"plain": {}, "selector": {}}
	for _, s := range r.sends {
		counts[s.kind][s.status]++
		if s.status == sendFailed && counts[s.kind][sendFailed] <= 5 {
			t.Logf("%s %s: %s", s.began.Format(time.StampMilli), name, s.line)
		}
	}
	t.Logf("%s: plain sends %v, with a selector %v", name, counts["plain"], counts["selector"])
	assert.NotZero(t, counts["plain"]["SEND_OK"], name)
	assert.Zero(t, counts["plain"][sendFailed], "%s: failed sends", name)

	kinds := []string{"concurrent", "orderly"}
	if pops(name) {
		kinds = append(kinds, "pop")
	}
	for _, kind := range kinds {
		var pause time.Duration
		var pausedAt time.Time
		for _, s := range r.sends {
			if got := r.history.Deliveries(kind, s.key); s.status != sendFailed && got != nil && got[0].Arrived.Sub(s.began) > pause {
				pause, pausedAt = got[0].Arrived.Sub(s.began), s.began
			}
		}
		t.Logf("%s: %s consumers paused for %v at most (%s)", name, kind, pause, pausedAt.Format(time.StampMilli))
		assert.LessOrEqual(t, pause, longestPause, "%s %s", name, kind)
		assert.NoError(t, r.history.AuditGroup(kind, nil).Err(), name)
	}
}

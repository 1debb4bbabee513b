//go:build linux

package docs

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

const (
	operations = "docs/OPERATIONS.md"
	deploy     = "docs/DEPLOY.md"

	host0 = "192.168.1.10"
	host1 = "192.168.1.11"
	host2 = "192.168.1.12"
	host3 = "192.168.1.13"
)

// procedure is a section of the manual that is played twice in a row, under the traffic of ./traffic. The cluster comes
// from the files that the section names.
type procedure struct {
	page, title string
	outage      bool     // the manual says that sends fail meanwhile
	between     string   // commands between the rounds, which the manual leaves to its reader
	again       []string // pairs of old and new text, which adapt the commands to the second round
}

// swap returns the pairs that exchange two names.
func swap(a, b string) []string { return []string{a, b, b, a} }

var procedures = []procedure{
	{page: operations, title: "Backup and restore", again: []string{"~/backup", "~/backup2"}},
	{page: operations, title: "Add a broker", again: []string{host1, host2, "broker-b", "broker-c"}},
	{page: operations, title: "Move a topic", again: swap(host0+":", host1+":")},
	{
		page: operations, title: "Retire a broker",
		between: `# 192.168.1.10
			nohup bin/mqbroker -c broker.conf &
			bin/mqadmin ready --wait 1m
			bin/mqadmin topicRoute -t Orders -l | grep 'broker-a .* 4$'
			bin/mqadmin addWritePerm -b broker-a
			# 192.168.1.11
			export NAMESRV_ADDR=192.168.1.10:9876`,
		again: append(swap(host0, host1), "broker-a", "broker-b"),
	},
	{page: operations, title: "Replace a disk", again: []string{host2, host0}},
	{
		page: deploy, title: "Members of a raft group",
		between: "# 192.168.1.12\nrm -r ~/store",
		again:   append(swap(host2, host3), "n3", "n4", "n2", "n3"),
	},
	{
		page: deploy, title: "Move a raft group to new addresses",
		between: "# 192.168.1.12\nrm -r ~/store",
		again:   swap(host2, host3),
	},
}

// The commands around the rounds. The applications have a host of their own.
const (
	startTraffic = `# 192.168.1.10
		until bin/mqadmin updateTopic -t Orders -b $(bin/mqadmin clusterList | awk '$3 == "0" {print $4; exit}'); do sleep 0.5; done
		echo "$NAMESRV_ADDR" > servers
		scp servers 192.168.1.20:/opt/rocketmq/
		# 192.168.1.20
		: > flow
		NAMESRV_ADDR=$(cat servers) bin/traffic -outage=OUTAGE >> flow 2> audit &
		traffic=$!`
	awaitTraffic = `# 192.168.1.20
		: > flow
		until [ $(wc -l < flow) -ge 25 ]; do kill -0 $traffic; sleep 0.5; done`
	endTraffic = `# 192.168.1.20
		kill $traffic
		wait $traffic || { cat audit; false; }
		cat audit`
)

// guide returns the set-up and the two rounds as one guide.
func (p *procedure) guide(t *testing.T) *guide {
	t.Helper()
	all := guides(t, p.page)
	at := slices.IndexFunc(all, func(g *guide) bool { return g.title == p.title })
	require.GreaterOrEqual(t, at, 0, "%s has no commands under %q", p.page, p.title)
	g := all[at]
	round := slices.Clone(g.steps[g.setup:])
	g.steps = g.steps[:g.setup]
	add := func(commands string) {
		g.add(g.line, defaultHosts, strings.Split(strings.ReplaceAll(commands, "\t", ""), "\n"))
	}

	add(strings.Replace(startTraffic, "OUTAGE", strconv.FormatBool(p.outage), 1))
	add(awaitTraffic)
	g.steps = append(g.steps, round...)
	add(p.between)
	add(awaitTraffic)
	adapt := strings.NewReplacer(p.again...).Replace
	for _, s := range round {
		s.host = adapt(s.host)
		s.commands = adapt(s.commands)
		s.prints = slices.Clone(s.prints)
		for i, line := range s.prints {
			s.prints[i] = adapt(line)
		}
		g.steps = append(g.steps, s)
	}
	add(awaitTraffic)
	add(endTraffic)
	return g
}

// Proves that applications do not notice the maintenance procedures of the manual: no send fails, and each message
// reaches each consumer group once. `make procedures` plays them; otherwise this only checks that the manual has them.
func TestProcedures(t *testing.T) {
	var all []*guide
	for _, p := range procedures {
		all = append(all, p.guide(t))
	}
	if os.Getenv("RMQ_GUIDES") != "procedures" {
		return
	}
	require.Empty(t, namespacesMissing())

	dir := programs(t)
	out, err := exec.CommandContext(t.Context(), "go", "build", labtest.BuildFlag, "-o", dir+"/bin/", "./traffic").CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, g := range all {
		t.Run(g.title, func(t *testing.T) {
			t.Parallel()
			require.NoError(t, g.play(t, dir, 90*time.Second))
		})
	}
}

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
	// Where the manual has prose, or an example for another kind of cluster, page is "" and these stand in for it.
	first    []string // files in testdata
	commands string

	outage  bool     // the manual says that sends fail meanwhile
	between string   // commands between the rounds, which the manual leaves to its reader
	again   []string // pairs of old and new text, which adapt the commands to the second round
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
	{title: "Restart name servers", first: []string{"raft.sh"}, commands: `# 192.168.1.10, 192.168.1.11, 192.168.1.12
		bin/mqshutdown namesrv
		nohup bin/mqnamesrv -c namesrv.conf &
		bin/mqadmin ready --wait 1m`},
	{title: "Restart a raft group", first: []string{"raft.sh"}, commands: "# 192.168.1.10, 192.168.1.11, 192.168.1.12" + restart},
	{
		title: "Restart a master and its slave", first: []string{"pair.sh"},
		commands: "# 192.168.1.11" + restart + inSync + elect + "\n# 192.168.1.10" + restart + inSync,
		again:    swap(host0, host1),
	},
	{
		title: "Restart with automatic failover", first: []string{"pair.sh", "failover-on.sh"},
		commands: "# 192.168.1.11, 192.168.1.10" + restart + paired,
	},
	{page: operations, title: "Switch-over", again: swap(host0, host1)},
	{
		title: "Switch-over by a stop", first: []string{"pair.sh"}, outage: true,
		commands: `bin/mqshutdown broker
			bin/mqadmin promote -b 192.168.1.11:10911 || bin/mqadmin promote -b 192.168.1.11:10911 --accept-loss
			sed -i 's/^brokerRole=.*/brokerRole=SLAVE/; s/^brokerId=.*/brokerId=2/' broker.conf
			nohup bin/mqbroker -c broker.conf &` + inSync,
		again: append(swap(host0, host1), "brokerId=2", "brokerId=3"),
	},
	{
		title: "Switch automatic failover on and off", first: []string{"pair.sh"},
		commands: `bin/mqadmin updateBrokerConfig -b 192.168.1.11:10911 -k enableControllerMode -v true
			bin/mqadmin updateBrokerConfig -b 192.168.1.10:10911 -k enableControllerMode -v true` + paired + elect + paired + `
			bin/mqadmin updateBrokerConfig -b 192.168.1.11:10911 -k enableControllerMode -v false
			bin/mqadmin updateBrokerConfig -b 192.168.1.10:10911 -k enableControllerMode -v false` + inSync,
		again: swap(host0, host1),
	},
	{
		title: "Replace the disks of a master and its slave", first: []string{"pair.sh"},
		commands: elect + `
			bin/mqshutdown broker
			rm -r ~/store
			sed -i 's/^brokerRole=.*/brokerRole=SLAVE/; s/^brokerId=.*/brokerId=2/' broker.conf
			nohup bin/mqbroker -c broker.conf &
			bin/mqadmin ready --wait 1m` + inSync,
		again: append(swap(host0, host1), "brokerId=2", "brokerId=3"),
	},
}

// Steps that procedures share.
const (
	restart = `
		bin/mqshutdown broker
		nohup bin/mqbroker -c broker.conf &
		bin/mqadmin ready --wait 1m`
	elect  = "\nbin/mqadmin electMaster -b 192.168.1.11:10911"
	inSync = "\nbin/mqadmin haStatus -c DefaultCluster | grep '#InSyncSlaveNum[[:space:]]*1'"
	paired = "\nuntil bin/mqadmin getSyncStateSet | grep '#Failover[[:space:]]*ready'; do sleep 0.5; done"
)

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

// addText adds commands that are indented as Go source.
func (g *guide) addText(commands string) {
	g.add(g.line, defaultHosts, strings.Split(strings.ReplaceAll(commands, "\t", ""), "\n"))
}

// once returns the set-up and one round.
func (p *procedure) once(t *testing.T) *guide {
	t.Helper()
	if p.page != "" {
		all := guides(t, today, p.page)
		at := slices.IndexFunc(all, func(g *guide) bool { return g.title == p.title })
		require.GreaterOrEqual(t, at, 0, "%s has no commands under %q", p.page, p.title)
		return all[at]
	}
	g := &guide{title: p.title}
	for _, file := range p.first {
		text, err := os.ReadFile("testdata/" + file)
		require.NoError(t, err)
		g.addText(string(text))
	}
	g.setup = len(g.steps)
	g.addText(p.commands)
	return g
}

// guide returns the set-up and the two rounds as one guide.
func (p *procedure) guide(t *testing.T) *guide {
	t.Helper()
	g := p.once(t)
	round := slices.Clone(g.steps[g.setup:])
	g.steps = g.steps[:g.setup]

	g.addText(strings.Replace(startTraffic, "OUTAGE", strconv.FormatBool(p.outage), 1))
	g.addText(awaitTraffic)
	g.steps = append(g.steps, round...)
	g.addText(p.between)
	g.addText(awaitTraffic)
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
	g.addText(awaitTraffic)
	g.addText(endTraffic)
	return g
}

// Proves that applications do not notice the maintenance procedures of the manual: no send fails, and each message
// reaches each consumer group once. `make suite NAME=procedures` plays them; otherwise this only checks that the manual has them.
func TestProcedures(t *testing.T) {
	var all []*guide
	for _, p := range procedures {
		all = append(all, p.guide(t))
	}
	if !labtest.Full() {
		return
	}
	labtest.Needs(t, labtest.Root)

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

//go:build linux

package docs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	invocation = regexp.MustCompile(`^(?:\$ |sh |kubectl exec \S+ -- )?(?:\S*bin/)?((?:mq(?:admin|broker|namesrv|proxy|shutdown)|rmqbench) .+)`)
	// Prose and tables often leave mqadmin out.
	adminInvocation = regexp.MustCompile(`^([a-z]+[A-Z]\w+|scrub|promote|health|apply) -`)
	// commandWords matches a program with its command and subcommand.
	commandWords = regexp.MustCompile(`^\w+( (store|bucket|raftPeer|sweep)\b)?( [a-z][\w-]+)?`)
	// notOurs matches the first line of a report, and a command for Apache's broker before a migration.
	notOurs = regexp.MustCompile(`^rmqbench (\w+ )?\d{8}T|switchTimerEngine`)

	measures = regexp.MustCompile(`^rmqbench (run|durability|--\S+=)`)
	// onlyParsed matches fragments, and commands that need more than two masters or would disturb the others.
	onlyParsed = regexp.MustCompile(`^mqadmin (promote|electMaster|raftPeer|bucket|store|health|wipeWritePerm|resumeCheckHalfMessage|` +
		`consumerStatus|queryMsgByKey|createUser|deleteAcl|createAcl)\b|enableControllerMode|` +
		`^mqadmin (sendMessage|update\w+|deleteTopic|resetOffsetByTime|scrub) \S+( \S+)?$|` +
		`--(target|hosts|broker)=|--driver=rocketmq-(java|grpc)`)

	someBroker   = regexp.MustCompile(` -b( [A-Z]+(:PORT)?( |$)|$)`)
	placeholders = strings.NewReplacer(
		"-c CLUSTER", "-c DefaultCluster", "--replay=FILE ", "--replay=friday.csv ", "/mnt/", "", "HOST:", "127.0.0.1:",
		"-s TIME", "-s now", "=FORMAT", "=csv", "-c FILE", "-c conf/broker.conf", "-c 文件", "-c conf/broker.conf", "help COMMAND", "help health",
	)
)

// commandSetup creates what the commands refer to.
const commandSetup = twoMasters + `
cat > FILE <<END
topics: [{name: orders}, {name: TOPIC}]
consumerGroups: [{name: shop}, {name: GROUP}, {name: OTHER}]
users:
  - {name: etl, passwordFile: password}
  - {name: shop, passwordFile: password, allow: [{resources: ["Topic:orders", "Group:shop-web"], actions: [Sub]}]}
END
echo 12345678 > password
mqadmin apply -c DefaultCluster -f FILE
until mqadmin resetOffsetByTime -g OTHER -t TOPIC -s now; do sleep 0.1; done
echo '{"order": 7, "customer": "somebody", "items": ["tea", "milk"]}' > order.json
printf 'time_ms,size_bytes,topic,queue,producer\n0,1024,0,3,0\n2000,212,1,0,1\n' > friday.csv
echo '{topics: 1, partitionsPerTopic: 1, messageSize: 100, producersPerTopic: 1, producerRate: 100, testDurationMinutes: 1}' > FILE.yaml
mkdir ext4 xfs

# plans COMMAND...: rmqbench accepts the run, though the disk of this machine may be too small for it.
plans() {
	"$@" --dry-run 2> errors || { cat errors >&2; grep -q 'free and the run needs' errors; }
}

# parses WORDS COMMAND...: the flags are accepted, and the help is that of the command in WORDS.
# An unknown command prints the help of its parent. A flag that lacks its value takes the first --help.
parses() {
	"${@:2}" --help --help > help
	for word in $1; do grep -A3 ^Usage: help | grep -qw -- $word || { echo "no command $word" >&2; return 1; }; done
}
`

// commands checks the commands outside the guides. mqadmin runs against two masters, rmqbench plans its run, and servers
// print their configuration. Of all others, only the command and the flags are checked.
func (v *verdicts) commands(t *testing.T, r *release) {
	try := v.host(t, r, commandSetup)
	all := r.commandLines(t)
	require.NotEmpty(t, all)
	for _, e := range all {
		command := placeholders.Replace(strings.TrimSpace(someBroker.ReplaceAllString(e.text, " -b HOST:10911 ")))
		how, script := "parse", "parses '"+commandWords.FindString(command)+"' "+command
		switch program, _, _ := strings.Cut(command, " "); {
		case onlyParsed.MatchString(command):
		case measures.MatchString(command):
			how, script = "plan", "plans "+command
		case program == "mqadmin" && strings.Contains(command, " -"):
			how, script = "run", command
		case program == "mqbroker" || program == "mqnamesrv" || program == "mqproxy":
			how, script = "load", command+" -p"
		}
		try(e.page+": "+how+" "+e.text, script)
	}
}

// commandLines returns the calls of our programs in prose, tables, and blocks that are not guides.
func (r *release) commandLines(t *testing.T) (all []excerpt) {
	t.Helper()
	for _, e := range r.excerpts(t, "inline", "", "console") {
		for line := range strings.Lines(strings.ReplaceAll(e.text, "\\\n", "")) {
			line = strings.Trim(comment.ReplaceAllString(line, ""), " \n\\")
			if e.language == "inline" && adminInvocation.MatchString(line) {
				line = "mqadmin " + line
			}
			if m := invocation.FindStringSubmatch(line); m != nil && !notOurs.MatchString(line) {
				all = append(all, excerpt{page: e.page, text: m[1]})
			}
		}
	}
	return all
}

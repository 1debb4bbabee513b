package docs

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/broker"
	"rmq/internal/config"
	"rmq/namesrv"
	"rmq/remoting/protocol"
)

var update = flag.Bool("update", false, "write the documents")

const (
	compatibility = "../../docs/COMPATIBILITY.md"
	evidenceFile  = "testdata/evidence.txt"
)

// Proves that docs/COMPATIBILITY.md says what the tables of requests and keys say, and that whatever it
// calls done is shown by a test that exists.
func TestCompatibility(t *testing.T) {
	text := compatibilityText(t)
	if *update {
		require.NoError(t, os.WriteFile(compatibility, []byte(text), 0o644))
	}
	have, err := os.ReadFile(compatibility)
	require.NoError(t, err)
	require.Equal(t, text, string(have), "run `make generate`")
}

// evidence is what the code cannot say of a request or key: the tests that show it, and why it is less
// than done.
type evidence struct {
	tests []string
	state string // "": done
	why   string
	used  bool
}

var (
	evidenceLine = regexp.MustCompile(`^(\S+)((?: +[^ |]+)*)(?: *\| *(partial|no): (.+))?$`)
	javaSuite    = "../interop/wire/java/src/main/java/suite/"
)

func readEvidence(t *testing.T) map[string]*evidence {
	t.Helper()
	text, err := os.ReadFile(evidenceFile)
	require.NoError(t, err)
	all := map[string]*evidence{}
	for _, line := range strings.Split(string(text), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		m := evidenceLine.FindStringSubmatch(line)
		require.NotNil(t, m, "evidence: %q", line)
		require.NotContains(t, all, m[1])
		e := &evidence{tests: strings.Fields(m[2]), state: m[3], why: m[4]}
		for _, name := range e.tests {
			requireTest(t, m[1], name)
		}
		all[m[1]] = e
	}
	return all
}

// requireTest finds a test: broker.TestSend in ../../broker, AdminTest.topics in the suite of the Java
// clients, cmd/mqbroker/life among the scripts of a command.
func requireTest(t *testing.T, of, name string) {
	t.Helper()
	i := strings.LastIndexAny(name, "./")
	place, test := name[:i], name[i+1:]
	files, want := filepath.Join("../..", place, "*_test.go"), "\nfunc "+test+"(t *testing.T) {"
	switch {
	case name[i] == '/':
		files, want = filepath.Join("../..", place, "testdata/script", test+".txtar"), ""
	case strings.HasSuffix(place, "Test"):
		files, want = javaSuite+place+".java", "public void "+test+"()"
	}
	paths, err := filepath.Glob(files)
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(paths, func(path string) bool {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return strings.Contains(string(text), want)
	}), "%s: there is no test %s", of, name)
}

// cells are the name, the state and what shows it or why it is not so.
func (e *evidence) cells(t *testing.T, name, state, why string) []string {
	t.Helper()
	if e != nil {
		e.used = true
		if e.state != "" {
			require.NotEqual(t, "no", state, "%s: the code says no, and why", name)
			state, why = e.state, e.why
		}
		if why != "" && len(e.tests) > 0 {
			why += "; "
		}
		why += strings.Join(quoted(e.tests), ", ")
		require.False(t, state == "done" && len(e.tests) == 0, "%s is done and names no test in %s", name, evidenceFile)
	}
	require.NotEmpty(t, why, "%s: %s needs a line with its test in %s", name, state, evidenceFile)
	return []string{"`" + name + "`", state, why}
}

func quoted(names []string) []string {
	var all []string
	for _, n := range names {
		all = append(all, "`"+n+"`")
	}
	return all
}

func table(b *strings.Builder, head []string, rows [][]string) {
	for _, cells := range append([][]string{head, slices.Repeat([]string{"---"}, len(head))}, rows...) {
		fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
	}
}

type reason struct {
	why   string
	codes func(c protocol.RequestCode) bool
}

// whyNot are the requests without an answer, by the reason.
var whyNot = []reason{
	{"not planned: controller mode", among(1001, 1018)},
	{"not planned: broker container", among(902, 903)},
	{"not planned: static topics", among(513, 513)},
	{"not planned: acting master", among(905, 905)},
	{"not planned: tiered and cold storage", among(2001, 2004)},
	{"not planned: there is no RocksDB store", among(354, 355)},
	{"Apache does not serve it either: ACK_MESSAGE names the lite topic", oneOf("ACK_LITE_MESSAGE")},
	{"there are no pop records beside the log: exportPopRecord of mqadmin gets code 3", oneOf("POP_ROLLBACK")},
	{"access control is that of 5.x", among(52, 54)},
	{"only brokers of Apache 5 send it to each other", oneOf("EXCHANGE_BROKER_HA_INFO")},
	{"replication has no such offset to set: resetMasterFlushOffset of mqadmin gets code 3", oneOf("RESET_MASTER_FLUSH_OFFSET")},
	{"no client sends it any more", oneOf("QUERY_BROKER_OFFSET", "GET_TOPIC_CONFIG_LIST", "GET_TOPIC_NAME_LIST", "TRIGGER_DELETE_FILES", "GET_CLIENT_CONFIG",
		"SUSPEND_CONSUMER", "RESUME_CONSUMER", "RESET_CONSUMER_OFFSET_IN_CONSUMER", "RESET_CONSUMER_OFFSET_IN_BROKER",
		"ADJUST_CONSUMER_THREAD_POOL", "WHO_CONSUME_THE_MESSAGE", "REGISTER_FILTER_SERVER", "REGISTER_MESSAGE_FILTER_CLASS")},
}

func among(from, to protocol.RequestCode) func(protocol.RequestCode) bool {
	return func(c protocol.RequestCode) bool { return from <= c && c <= to }
}

func oneOf(names ...string) func(protocol.RequestCode) bool {
	return func(c protocol.RequestCode) bool { return slices.Contains(names, c.String()) }
}

// sent are the requests that a broker sends to clients.
var sent = []protocol.RequestCode{
	protocol.RequestNotifyConsumerIDsChanged, protocol.RequestResetConsumerClientOffset, protocol.RequestGetConsumerStatusFromClient,
	protocol.RequestPushReplyMessageToClient, protocol.RequestCheckTransactionState, protocol.RequestNotifyUnsubscribeLite,
}

func requestRows(t *testing.T, shown map[string]*evidence) [][]string {
	t.Helper()
	answered, refused := broker.SupportedCodes()
	ofNamesrv := namesrv.SupportedCodes()
	rights := broker.Rights()
	maps.Copy(rights, namesrv.Rights())
	var rows [][]string
	for _, code := range protocol.RequestCodes() {
		var by []string
		for _, side := range []struct {
			name  string
			codes []protocol.RequestCode
		}{{"broker", answered}, {"name server", ofNamesrv}, {"client, asked by a broker", sent}} {
			if slices.Contains(side.codes, code) {
				by = append(by, side.name)
			}
		}
		name, state, why := code.String(), "done", ""
		if len(by) == 0 {
			i := slices.IndexFunc(whyNot, func(r reason) bool { return r.codes(code) })
			require.GreaterOrEqual(t, i, 0, "%s: say why it is not answered", name)
			state, why = "no", whyNot[i].why
		}
		if slices.Contains(refused, code) {
			by = append(by, "broker, which refuses it")
		}
		rows = append(rows, append([]string{strconv.Itoa(int(code)), strings.Join(by, ", "), needs(t, rights[code])}, shown[name].cells(t, name, state, why)...))
	}
	return rows
}

// needs says who may send a request: it asks the right what it makes of a request that has all fields.
func needs(t *testing.T, r auth.Right) string {
	t.Helper()
	switch {
	case !r.Valid():
		return ""
	case r.ForAnyone():
		return "-"
	case r.ForNodes():
		return "node"
	}
	req := protocol.NewRequest(0)
	for field, value := range map[string]string{
		"topic": "Topic", "topicList": "Topic", "group": "Group", "consumerGroup": "Group", "srcGroup": "Group", "destGroup": "Group",
		"groupName": "Group", "compareGroup": "Group", "filterGroups": "Group", "parentTopic": "Topic",
	} {
		req.Add(field, value)
	}
	req.Body = []byte(`{"consumerDataSet":[{"groupName":"Group","subscriptionDataSet":[{"topic":"Topic"}]}],"consumerGroup":"Group","topic":"Topic","mqSet":[{"topic":"Topic"}],"acks":[{"c":"Group","t":"Topic"}],
		"group":"Group","subscriptionData":{"topic":"Topic"},"topicConfigList":[{"topicName":"Topic"}],"groupName":"Group","groupConfigList":[{"groupName":"Group"}],
		"topicList":["Topic"],"subscriptionSet":[{"group":"Group","topic":"Topic"}]}`)
	all, err := r.Needs(nil, req)
	require.NoError(t, err)
	var texts []string
	for _, n := range all {
		want := ""
		if n.Type != auth.ClusterResource {
			want = n.Type.String()
		}
		require.Equal(t, want, string(n.Name))
		text := n.Type.String() + " " + strings.Join(n.Actions.Names(), " or ")
		if !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}
	return cmp.Or(strings.Join(texts, ", "), "any user")
}

// refusal is what a configuration is told of a key that it must not have so, "" for nothing.
func refusal(err error, key string) string {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		for _, err := range all.Unwrap() {
			if want := refusal(err, key); want != "" {
				return want
			}
		}
	}
	if refused, ok := errors.AsType[*config.ValueError](err); ok && refused.Key == key {
		return refused.Want
	}
	return ""
}

// keyRows asks a program what it makes of every value of a key that has few.
func keyRows(t *testing.T, program string, known []config.Known, shown map[string]*evidence, load func(text string) error) [][]string {
	t.Helper()
	var rows [][]string
	states := map[string]string{}
	for _, k := range known {
		state, why := "done", ""
		switch {
		case k.Inert != "":
			state, why = "no", "accepted with a notice: "+k.Inert
		case k.Alias != "":
			state, why = states[k.Alias], "another name of `"+k.Alias+"`"
		}
		with := ""
		if k.Name == "authorizationEnabled" { // rights are those of a user
			with = "authenticationEnabled=true\n"
		}
		for _, value := range k.Values {
			if want := refusal(load(with+k.Name+"="+value), k.Name); want != "" {
				state, why = "partial", strings.TrimPrefix(why+"; ", "; ")+"`"+value+"` is refused: "+want
			}
		}
		if state == "partial" && slices.Equal(k.Values, config.Bools) {
			state = "no"
		}
		cells := shown[program+"."+k.Name].cells(t, k.Name, state, why)
		states[k.Name] = cells[1]
		if k.Live {
			cells[1] += ", live"
		}
		rows = append(rows, cells)
	}
	return rows
}

const preface = `# Compatibility

What of Apache RocketMQ 4.9 and 5.x is here: each request of the protocol and each configuration key. *done* works as
there and is shown by the test named; *partial* says what is missing; *no* says why. Unmodified clients, the admin
library and mqadmin of 4.9.8 and 5.4.0 are run against it by ` + "`make interop`" + `.

Keys marked *live* take effect at once, by ` + "`mqadmin updateBrokerConfig`" + ` or, for those of a file, by SIGHUP. The others wait for the next start.

This file is written by ` + "`make generate`" + ` from the tables in the code and from test/docs/testdata/evidence.txt.

Clients of RocketMQ 5 that speak gRPC need no proxy: ` + "`make interop`" + ` runs Java 5.2.2, Python 5.1.2, Node 1.0.8 and Rust 5.0.0, which has no
push consumers. Priorities and [lite topics](LITE.md) need a topic of their type.

What is not built is refused, and never taken for something else.
[MIGRATING.md](MIGRATING.md) lists what is not planned, the products that were tried, and the deliberate differences.

` + "`TestSameAnswers`" + ` of test/interop/wire asks this broker and name server and Apache's the same questions, right and wrong ones.
`

func compatibilityText(t *testing.T) string {
	t.Helper()
	shown := readEvidence(t)
	noEnv := func(string) string { return "" }
	var b strings.Builder
	crossed, err := os.ReadFile(filepath.Join("testdata", "crossings.md"))
	require.NoError(t, err)
	b.WriteString(preface + "\n## Requests\n\nAny other code is answered with REQUEST_CODE_NOT_SUPPORTED (3). *Needs* says which rights its user must have.\n\n")
	table(&b, []string{"Code", "Answered by", "Needs", "Request", "State", "Shown by, or why not"}, requestRows(t, shown))
	b.WriteString("\n## Keys of broker.conf\n\n")
	keyHead := []string{"Key", "State", "Shown by, or why not"}
	table(&b, keyHead, keyRows(t, "broker", broker.KnownKeys(), shown, func(text string) error {
		_, _, err := broker.LoadConfig(broker.LoadOptions{Text: []byte(text), Getenv: noEnv, LocalIP: func() string { return "127.0.0.1" }})
		return err
	}))
	b.WriteString("\n## Keys of namesrv.properties\n\n")
	table(&b, keyHead, keyRows(t, "namesrv", namesrv.KnownKeys(), shown, func(text string) error {
		_, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Text: []byte(text), Getenv: noEnv})
		return err
	}))
	b.WriteString("\n" + string(crossed))
	for name, e := range shown {
		require.True(t, e.used, "evidence of %s, which is nowhere", name)
	}
	return b.String()
}

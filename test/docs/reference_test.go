package docs

import (
	"cmp"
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

	"rmq/internal/base/memory"
	"rmq/internal/base/version"
	"rmq/internal/broker"
	"rmq/internal/namesrv"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
)

var update = flag.Bool("update", false, "write the documents")

const evidenceFile = "testdata/evidence.txt"

// Proves that the generated pages of docs/reference match the tables of requests, keys and metrics in the code, and
// that a test exists for whatever they call done.
func TestReference(t *testing.T) {
	shown := readEvidence(t)
	for name, text := range map[string]string{
		"requests.md":   requestsPage(t, shown),
		"keys.md":       keysPage(t, shown),
		"metrics.md":    metricsPage(t),
		"conditions.md": conditionsPage(t),
		"limits.md":     limitsPage(t),
	} {
		path := filepath.Join("../../docs/reference", name)
		if *update {
			require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
		}
		have, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, text, string(have), "%s: run `make generate`", name)
	}
	for name, e := range shown {
		require.True(t, e.used, "evidence of %s, which is nowhere", name)
	}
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
	codes func(c codec.RequestCode) bool
}

// whyNot are the requests without an answer, by the reason.
var whyNot = []reason{
	{"not planned: automatic failover needs no controller", among(1001, 1018)},
	{"not planned: broker container", among(902, 903)},
	{"not planned: static topics", among(513, 513)},
	{"not planned: acting master", among(905, 905)},
	{"not planned: limits on cold reads by consumer group", among(2001, 2004)},
	{"not planned: there is no RocksDB store", among(354, 355)},
	{"Apache does not serve it either: ACK_MESSAGE names the lite topic", oneOf("ACK_LITE_MESSAGE")},
	{"there are no pop records beside the log: exportPopRecord of mqadmin gets code 3", oneOf("POP_ROLLBACK")},
	{"access control is that of 5.x", among(52, 54)},
	{"only brokers of Apache 5 send it to each other", oneOf("EXCHANGE_BROKER_HA_INFO")},
	{"replication has no such offset to set: resetMasterFlushOffset of mqadmin gets code 3", oneOf("RESET_MASTER_FLUSH_OFFSET")},
	{"no current client sends it", oneOf("QUERY_BROKER_OFFSET", "GET_TOPIC_CONFIG_LIST", "GET_TOPIC_NAME_LIST", "TRIGGER_DELETE_FILES", "GET_CLIENT_CONFIG",
		"SUSPEND_CONSUMER", "RESUME_CONSUMER", "RESET_CONSUMER_OFFSET_IN_CONSUMER", "RESET_CONSUMER_OFFSET_IN_BROKER",
		"ADJUST_CONSUMER_THREAD_POOL", "WHO_CONSUME_THE_MESSAGE", "REGISTER_FILTER_SERVER", "REGISTER_MESSAGE_FILTER_CLASS")},
}

func among(from, to codec.RequestCode) func(codec.RequestCode) bool {
	return func(c codec.RequestCode) bool { return from <= c && c <= to }
}

func oneOf(names ...string) func(codec.RequestCode) bool {
	return func(c codec.RequestCode) bool { return slices.Contains(names, c.String()) }
}

// sent are the requests that a broker sends to clients.
var sent = []codec.RequestCode{
	codec.RequestNotifyConsumerIDsChanged, codec.RequestResetConsumerClientOffset, codec.RequestGetConsumerStatusFromClient,
	codec.RequestPushReplyMessageToClient, codec.RequestCheckTransactionState, codec.RequestNotifyUnsubscribeLite,
}

func requestRows(t *testing.T, shown map[string]*evidence) [][]string {
	t.Helper()
	answered, refused := broker.SupportedCodes()
	ofNamesrv := namesrv.SupportedCodes()
	rights := broker.Rights()
	maps.Copy(rights, namesrv.Rights())
	var rows [][]string
	for _, code := range codec.RequestCodes() {
		var by []string
		for _, side := range []struct {
			name  string
			codes []codec.RequestCode
		}{{"broker", answered}, {"name server", ofNamesrv}, {"client, called by a broker", sent}} {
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
			by = append(by, "broker, which rejects it")
		}
		rows = append(rows, append([]string{strconv.Itoa(int(code)), strings.Join(by, ", "), needs(t, rights[code])}, shown[name].cells(t, name, state, why)...))
	}
	return rows
}

// needs says who may send a request: it asks the right what it makes of a request that has all fields.
func needs(t *testing.T, r acl.Right) string {
	t.Helper()
	switch {
	case !r.Valid():
		return ""
	case r.ForAnyone():
		return "-"
	case r.ForNodes():
		return "node"
	case r.ForSuperUsers():
		return "super user"
	}
	req := codec.NewRequest(0)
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
		if n.Type != acl.ClusterResource {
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

const (
	generated = "`make generate` writes this page from the tables in the code.\n"
	legend    = "*done* works as in Apache RocketMQ, as the named test shows; *partial* says what is missing; *no* says why.\n"
)

func requestsPage(t *testing.T, shown map[string]*evidence) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("# Requests\n\n" + generated + legend +
		"*Needs* lists the rights that the user of a request must have.\n" +
		"Any other code gets the response REQUEST_CODE_NOT_SUPPORTED (3).\n\n")
	table(&b, []string{"Code", "Served by", "Needs", "Request", "State", "Shown by, or why not"}, requestRows(t, shown))
	return b.String()
}

// limitsPage returns the page with the tables of shares and prices as the code has them. The rest is written by hand.
func limitsPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/limits.md")
	require.NoError(t, err)
	text := string(page)
	fill := func(name string, head []string, rows [][]string) {
		begin, end := "<!-- "+name+": written by make generate -->\n", "<!-- end of "+name+" -->"
		before, rest, _ := strings.Cut(text, begin)
		_, after, found := strings.Cut(rest, end)
		require.True(t, found)
		var b strings.Builder
		table(&b, head, rows)
		text = before + begin + "\n" + b.String() + "\n" + end + after
	}

	var rows [][]string
	for _, p := range memory.Prices {
		rows = append(rows, []string{p.Of, strconv.FormatInt(p.Bytes, 10)})
	}
	fill("prices", []string{"State", "Bytes"}, rows)

	rows = nil
	for _, s := range slices.Concat(memory.Shares, memory.OfState) {
		name := "`" + s.Name + "`"
		if slices.Contains(memory.OfState, s) {
			name = "of `state`: " + name
		}
		size := func(limit int64) string {
			return strconv.FormatInt(min(limit/memory.Parts*s.Parts, cmp.Or(s.Most, limit))>>20, 10)
		}
		most := ""
		if s.Most > 0 {
			most = strconv.FormatInt(s.Most>>20, 10)
		}
		rows = append(rows, []string{name, fmt.Sprint(s.Parts, "/", memory.Parts), size(256 << 20), size(1 << 30), most, s.Holds, s.Beyond})
	}
	fill("shares", []string{"Share", "Part", "Of 256", "Of 1,024", "At most", "Holds", "Beyond it"}, rows)
	return text
}

func metricsPage(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("# Metrics\n\n" + generated +
		"Both servers also export the usual `go_*` and `process_*` metrics.\n" +
		"The metrics of a broker have the labels `cluster`, `node_id` and `node_type` beside those listed.\n")
	ofBroker, ofNamesrv := serverMetrics(t)
	for _, part := range []struct {
		title   string
		metrics []metric
	}{{"mqbroker", ofBroker}, {"mqnamesrv", ofNamesrv}, {"Both", describe(t, version.Metric())}} {
		var rows [][]string
		for _, m := range part.metrics {
			rows = append(rows, []string{"`" + m.name + "`", strings.Join(m.labels, ", "), m.help})
		}
		fmt.Fprintf(&b, "\n## %s\n\n", part.title)
		table(&b, []string{"Metric", "Labels", "Meaning"}, rows)
	}
	return b.String()
}

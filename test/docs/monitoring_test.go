package docs

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"rmq/internal/base/freeport"
	"rmq/internal/base/version"
	"rmq/internal/broker"
	"rmq/internal/broker/core/conf"
	"rmq/internal/namesrv"
)

// metric is one that a collector describes.
type metric struct {
	name, help string
	labels     []string
}

var (
	// The client library offers the parts of a description only as text.
	description = regexp.MustCompile(`fqName: "([^"]*)", help: (".*?"), (?:unit: ".*?", )?constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)
	constLabel  = regexp.MustCompile(`(\w+)="`)
)

// describe lists the metrics of a collector by name.
func describe(t *testing.T, c prometheus.Collector) []metric {
	t.Helper()
	ch := make(chan *prometheus.Desc)
	go func() { defer close(ch); c.Describe(ch) }()
	var all []metric
	for d := range ch {
		parts := description.FindStringSubmatch(d.String())
		require.NotNil(t, parts, d.String())
		help, err := strconv.Unquote(parts[2])
		require.NoError(t, err)
		m := metric{name: parts[1], help: help}
		for _, label := range constLabel.FindAllStringSubmatch(parts[3], -1) {
			m.labels = append(m.labels, label[1])
		}
		m.labels = append(m.labels, strings.FieldsFunc(parts[4], func(r rune) bool { return r == ',' })...)
		all = append(all, m)
	}
	slices.SortStableFunc(all, func(a, b metric) int { return strings.Compare(a.name, b.name) })
	return slices.CompactFunc(all, func(a, b metric) bool { return a.name == b.name })
}

// serverMetrics lists the metrics of a broker and of a name server.
func serverMetrics(t *testing.T) (ofBroker, ofNamesrv []metric) {
	t.Helper()
	noEnv := func(string) string { return "" }
	settings, _, err := conf.LoadConfig(conf.LoadOptions{Text: []byte("storePathRootDir=" + t.TempDir()), Getenv: noEnv, LocalIP: func() string { return "127.0.0.1" }})
	require.NoError(t, err)
	b, err := broker.New(broker.Options{Settings: settings})
	require.NoError(t, err)
	port, err := freeport.Take(t.Context(), 1)
	require.NoError(t, err)
	dir := t.TempDir()
	of, _, err := namesrv.LoadConfig(namesrv.LoadOptions{Getenv: noEnv, Text: []byte(
		"bindAddress=127.0.0.1\nlistenPort=" + strconv.Itoa(port) + "\nkvConfigPath=" + dir + "/kv.json\nconfigStorePath=" + dir + "/namesrv.properties")})
	require.NoError(t, err)
	n, err := namesrv.Start(t.Context(), namesrv.Options{Settings: of})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Shutdown(t.Context())) }()
	return describe(t, b), describe(t, n)
}

// exported are the metrics of brokers and name servers, with their labels.
func exported(t *testing.T) map[string][]string {
	t.Helper()
	known := map[string][]string{"up": nil} // which Prometheus makes itself
	ofBroker, ofNamesrv := serverMetrics(t)
	for _, m := range ofBroker {
		known[m.name] = append(m.labels, "cluster", "node_id", "node_type")
	}
	process := collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
	goRuntime := collectors.NewGoCollector()
	for _, m := range slices.Concat(ofNamesrv, describe(t, version.Metric()), describe(t, process), describe(t, goRuntime)) {
		known[m.name] = m.labels
	}
	return known
}

// series finds the metrics of an expression and the labels that it asks of them.
var series = regexp.MustCompile(`\b((?:rmq|rocketmq|process|go)_\w+|up)\b(?:\{([^}]*)\})?`)

// checkExpression returns an error if an expression uses a metric or a label that is not known.
func checkExpression(known map[string][]string, expr string) error {
	found := series.FindAllStringSubmatch(expr, -1)
	if len(found) == 0 {
		return fmt.Errorf("%s has no metric", expr)
	}
	for _, m := range found {
		labels, ok := known[strings.TrimSuffix(m[1], "_bucket")]
		if !ok {
			return fmt.Errorf("%s: nothing exports %s", expr, m[1])
		}
		for _, label := range regexp.MustCompile(`(\w+)=`).FindAllStringSubmatch(m[2], -1) {
			if label[1] != "job" && !slices.Contains(labels, label[1]) {
				return fmt.Errorf("%s has no label %s, only %s", m[1], label[1], labels)
			}
		}
	}
	return nil
}

// Proves that every metric of the alert rules is exported with the labels that they use, and that each rule says what to do.
func TestAlerts(t *testing.T) {
	known := exported(t)
	text, err := os.ReadFile("../../deploy/monitoring/alerts.yml")
	require.NoError(t, err)
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr, For    string
				Labels, Annotations map[string]string
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(text, &file))
	require.NotEmpty(t, file.Groups)
	for _, g := range file.Groups {
		require.NotEmpty(t, g.Rules)
		for _, r := range g.Rules {
			require.NoError(t, checkExpression(known, r.Expr))
			require.NotEmpty(t, r.Annotations["summary"], r.Alert)
			require.NotEmpty(t, r.Annotations["action"], r.Alert)
			require.Contains(t, []string{"warning", "critical"}, r.Labels["severity"], r.Alert)
		}
	}
}

// Proves that every metric of the dashboard is exported with the labels that it uses.
func TestDashboard(t *testing.T) {
	known := exported(t)
	text, err := os.ReadFile("../../deploy/monitoring/dashboard.json")
	require.NoError(t, err)
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal(text, &board))
	require.NotEmpty(t, board.Panels)
	for _, p := range board.Panels {
		require.NotEmpty(t, p.Targets, p.Title)
		for _, target := range p.Targets {
			require.NoError(t, checkExpression(known, target.Expr))
		}
	}
}

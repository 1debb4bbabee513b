package archtest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// floors has the top-level folders and the wings of internal, lowest first. A package imports only from its own folder or
// wing, and from lower floors. So no wing both imports a folder and is imported by it.
var floors = [][]string{
	{"internal/base"},
	{"internal/server", "auth", "message", "remoting"},
	{"internal/disk"},
	{"internal/wire", "engine"},
	{"internal/storeevents", "internal/namesrv", "client", "replication"},
	{"internal/replica", "internal/measure"},
	{"internal/broker"},
	{"internal/front", "internal/lab"},
	{"internal/bench", "broker", "namesrv", "results", "rmqtest"},
	{"bench"},
	{"cmd"},
}

// engineOrder lists the packages below engine/internal. Each imports only those before it, so that no part can know the
// Store. A package that is not listed comes after them all: it needs a place once another one imports it.
var engineOrder = strings.Fields(`mappedfile logmap disk layout frame keyindex queue commit commitlog repair`)

// raftlogOrder is the same for internal/replica/raftlog/internal, so that no part can know the Node.
var raftlogOrder = strings.Fields(`gate serverid leadership meter storage transport repair identity`)

// placeOf returns the package that p is a part of, and the place of p in its order. That package itself comes last.
func placeOf(p string) (whole string, place int) {
	for whole, order := range map[string][]string{"rmq/engine": engineOrder, "rmq/internal/replica/raftlog": raftlogOrder} {
		name, part := strings.CutPrefix(p, whole+"/internal/")
		switch i := slices.Index(order, name); {
		case p == whole:
			return whole, len(order) + 1
		case part && i >= 0:
			return whole, i
		case part:
			return whole, len(order)
		}
	}
	return "", -1
}

const brokerRoot = "rmq/internal/broker"

// brokerComplaint returns why a package of the broker must not reach another, or "". The core imports no add-on, add-ons meet
// only in the root, and only the root imports operations.
func brokerComplaint(p, dep string) string {
	room, _, _ := strings.Cut(strings.TrimPrefix(p, brokerRoot+"/addon/"), "/")
	switch {
	case p == brokerRoot || !under(p, brokerRoot) || !under(dep, brokerRoot) || under(dep, brokerRoot+"/core"):
	case under(p, brokerRoot+"/core"):
		return "the core imports only the core"
	case under(p, brokerRoot+"/addon") && !under(dep, brokerRoot+"/addon/"+room):
		return "an add-on imports only the core and its own room"
	}
	return ""
}

// testOnly are rooms that no program links.
var testOnly = []string{"rmq/cmd/internal/helptest", "rmq/engine/internal/enginetest", "rmq/internal/broker/brokertest", "rmq/internal/archtest", "rmq/internal/base/virtualtime", "rmq/internal/server/certs/certtest", "rmq/internal/lab/batches", "rmq/internal/lab/crashtest", "rmq/internal/lab/labtest", "rmq/internal/lab/sim", "rmq/internal/disk/objectstore/s3test", "rmq/internal/base/vfs/powercut", "rmq/internal/base/vfs/vfstest", "rmq/replication/conformance", "rmq/internal/replica/raftlog/internal/raftlogtest", "rmq/internal/lab/resultstest", "rmq/internal/lab/script", "rmq/internal/lab/virtual", "rmq/internal/lab/migration", "rmq/test"}

// never are packages that must not be reached by any detour, though the floors would allow it.
var never = map[string][]string{
	"rmq/internal/base/binenc":       {"rmq"},
	"rmq/internal/base/buffers":      {"rmq"},
	"rmq/internal/server/certs":      {"github.com"},
	"rmq/internal/base/config":       {"rmq"},
	"rmq/internal/server/daemon":     {"github.com"},
	"rmq/internal/base/ieee":         {"rmq"},
	"rmq/internal/server/sharedkey":  {"rmq"},
	"rmq/internal/base/version":      {"rmq"},
	"rmq/internal/base/watermark":    {"rmq"},
	"rmq/message":                    {"rmq/internal/base/vfs", "rmq/internal/base/run", "rmq/internal/base/watermark", "rmq/engine"},
	"rmq/internal/disk/format":       {"rmq/internal/base/vfs", "rmq/internal/base/run", "rmq/internal/base/watermark", "rmq/message"},
	"rmq/internal/wire/filter":       {"rmq/internal/base/vfs", "rmq/internal/base/run", "rmq/internal/base/watermark", "rmq/internal/base/config", "rmq/message"},
	"rmq/remoting/protocol":          {"rmq/internal/base/vfs", "rmq/internal/base/run", "rmq/internal/base/watermark", "rmq/internal/base/config", "rmq/message", "rmq/engine", "net"},
	"rmq/internal/wire/codec":        {"rmq/internal/base/vfs", "rmq/internal/base/run", "rmq/internal/base/watermark", "rmq/internal/base/config", "rmq/message", "rmq/engine", "net"},
	"rmq/engine/internal/mappedfile": {"rmq/message"},
	"rmq/internal/wire/acl":          {"rmq/message", "rmq/engine", "rmq/internal/base/vfs"},
	"rmq/engine":                     {"github.com/spf13", "github.com/HdrHistogram", "net/http"},
	"rmq/engine/storetool":           {"github.com/spf13", "net/http"},
	"rmq/internal/wire/remoting":     {"rmq/engine", "rmq/internal/base/vfs", "github.com/spf13", "net/http"},
	"rmq/client":                     {"rmq/engine", "rmq/internal/broker", "rmq/internal/namesrv", "github.com/spf13", "net/http"},
	"rmq/replication":                {"rmq/remoting", "rmq/internal/wire/remoting", "rmq/client", "rmq/internal/broker", "rmq/internal/namesrv", "github.com/spf13", "net/http"},
	"rmq/internal/measure/results":   {"rmq/engine", "rmq/internal/disk/format", "rmq/internal/bench/harness", "rmq/message", "net/http"},
	"rmq/internal/measure/report":    {"rmq/engine", "rmq/internal/disk/format", "rmq/internal/bench/harness", "rmq/message"},
	"rmq/internal/broker":            {"rmq/internal/namesrv", "rmq/client", "rmq/internal/bench/harness", "rmq/internal/measure/results", "github.com/spf13"},
	"rmq/internal/namesrv":           {"rmq/engine", "rmq/internal/broker", "rmq/replication", "github.com/spf13"},
	"rmq/internal/bench/harness":     {"rmq/engine", "rmq/internal/broker", "rmq/client"},
	"rmq/internal/bench/probe":       {"rmq/engine", "rmq/message", "rmq/internal/base/vfs"},

	"rmq/internal/replica/ha":                          {"rmq/internal/wire", "rmq/remoting", "rmq/client", "rmq/internal/namesrv"},
	"rmq/internal/replica/raftlog":                     {"rmq/internal/wire", "rmq/remoting", "rmq/client", "rmq/internal/namesrv"},
	"rmq/internal/replica/ha/internal/role":            {"rmq/engine", "rmq/internal/base/run", "net"},
	"rmq/internal/replica/raftlog/internal/leadership": {"rmq", "github.com", "net", "context"},
}

// only are modules that only these packages reach, and what is below them.
var only = map[string][]string{
	"github.com/twmb/franz-go": {"rmq/internal/bench/driver/kafka", "rmq/cmd/rmqbench"},
	"github.com/nats-io":       {"rmq/internal/bench/driver/nats", "rmq/cmd/rmqbench"},
	"github.com/synadia-io":    {"rmq/internal/bench/driver/nats", "rmq/cmd/rmqbench"},
	"github.com/apache":        {},
	"google.golang.org/grpc":   {"rmq/internal/front/proxy", "rmq/internal/wire/v2", "rmq/cmd/mqbroker", "rmq/cmd/mqadmin", "rmq/rmqtest", "rmq/internal/lab/grpcclient", "rmq/internal/bench/driver/grpc", "rmq/internal/bench/sweep", "rmq/internal/bench/performance", "rmq/cmd/rmqbench"},
	"github.com/rabbitmq":      {"rmq/internal/bench/driver/rabbitmq", "rmq/cmd/rmqbench"},
	"github.com/Azure":         {"rmq/internal/bench/driver/artemis", "rmq/cmd/rmqbench"},
	"github.com/hanwen":        {"rmq/internal/lab/drive", "rmq/cmd/rmqbench"},
	"github.com/olekukonko":    {"rmq/internal/measure/texttable", "rmq/internal/measure/page", "rmq/internal/measure/report", "rmq/results/report", "rmq/internal/bench/sweep", "rmq/internal/bench/performance", "rmq/internal/lab/fault/report", "rmq/cmd/rmqbench"},
}

// neverDirect are imports that must not stand in the files of a package, though something below it
// may have them.
var neverDirect = map[string][]string{
	"rmq/message":              {"os", "net"},
	"rmq/remoting/protocol":    {"os", "net", "time"},
	"rmq/internal/wire/codec":  {"os", "net", "time"},
	"rmq/internal/disk/format": {"os", "net", "time"},
	"rmq/engine":               {"golang.org/x/sys/unix", "github.com/edsrzf/mmap-go", "syscall"},

	// tablewriter reaches net/http through its package of errors.
	"rmq/internal/measure/report": {"net", "net/http"},
}

// pkg is what the checks need of a line of go list.
type pkg struct {
	path          string
	imports, deps []string
}

func under(p string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(r string) bool { return p == r || strings.HasPrefix(p, r+"/") })
}

// floorOf returns the folder or wing of p, "" if it has none, and its floor.
func floorOf(p string) (wing string, floor int) {
	for floor, wings := range floors {
		if i := slices.IndexFunc(wings, func(w string) bool { return under(p, "rmq/"+w) }); i >= 0 {
			return wings[i], floor
		}
	}
	return "", 0
}

// complaints are all ways in which p breaks the rules of the house.
func complaints(p pkg) []string {
	if under(p.path, testOnly...) {
		return nil
	}
	wing, floor := floorOf(p.path)
	if wing == "" {
		return []string{p.path + " stands on no floor: add it to the table, or put it where it belongs"}
	}
	whole, place := placeOf(p.path)
	var bad []string
	for _, dep := range p.deps {
		if under(dep, "rmq") {
			depWing, f := floorOf(dep)
			depWhole, depPlace := placeOf(dep)
			switch {
			case under(dep, testOnly...):
				bad = append(bad, fmt.Sprintf("%s reaches %s, which is for tests", p.path, dep))
			case place >= 0 && depWhole == whole:
				if depPlace >= place {
					bad = append(bad, fmt.Sprintf("%s reaches %s, which comes after it in %sOrder", p.path, dep, path.Base(whole)))
				}
			case depWing != wing && f >= floor:
				bad = append(bad, fmt.Sprintf("%s (floor %d) reaches %s (floor %d)", p.path, floor, dep, f))
			}
		}
		if why := brokerComplaint(p.path, dep); why != "" {
			bad = append(bad, fmt.Sprintf("%s reaches %s: %s", p.path, dep, why))
		}
		for module, users := range only {
			if under(dep, module) && !under(p.path, users...) {
				bad = append(bad, fmt.Sprintf("%s must not reach %s, which is for %s", p.path, dep, users[0]))
			}
		}
		if under(dep, never[p.path]...) {
			bad = append(bad, fmt.Sprintf("%s must not reach %s", p.path, dep))
		}
	}
	for _, imp := range p.imports {
		if slices.Contains(neverDirect[cmp.Or(whole, p.path)], imp) && !slices.Contains([]string{"logmap", "mappedfile"}, path.Base(p.path)) {
			bad = append(bad, fmt.Sprintf("%s must not import %s", p.path, imp))
		}
	}
	return bad
}

// Proves that imports go down only, and that nothing arrives by a detour where it must not.
func TestFloors(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "go", "list", "-f", `{{.ImportPath}};{{join .Imports ","}};{{join .Deps ","}}`, "./...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err)
	seen := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSpace(line), ";")
		require.Len(t, f, 3)
		seen[f[0]] = true
		for _, c := range complaints(pkg{path: f[0], imports: strings.Split(f[1], ","), deps: strings.Split(f[2], ",")}) {
			t.Error(c)
		}
	}
	for p := range never {
		require.True(t, seen[p], "%s has rules but is gone", p)
	}
}

// Proves that the roots of the broker and of raftlog only assemble: a feature belongs in a package of its own.
func TestRootsAreThin(t *testing.T) {
	lines := map[string]int{"internal/broker": 0, "internal/replica/raftlog": 0}
	for _, name := range programs(t) {
		if _, ok := lines[path.Dir(name)]; ok {
			text, err := os.ReadFile(path.Join(root, name))
			require.NoError(t, err)
			lines[path.Dir(name)] += strings.Count(string(text), "\n")
		}
	}
	for dir, n := range lines {
		require.Positive(t, n, dir)
		require.LessOrEqual(t, n, 4000, dir)
	}
}

// Proves that the check of the floors can fail, once for every kind of rule.
func TestFloorsNoticesEachKind(t *testing.T) {
	for _, c := range []struct {
		pkg  pkg
		want string
	}{
		{pkg{path: "rmq/message", deps: []string{"rmq/internal/base/binenc"}}, ""},
		{pkg{path: "rmq/bench/driver/embedded", deps: []string{"rmq/engine", "rmq/internal/bench/harness"}}, ""},
		{pkg{path: "rmq/internal/broker/addon/delay", deps: []string{"rmq/internal/broker/core/pull", "rmq/internal/broker/addon/delay/timer"}}, ""},
		{pkg{path: "rmq/internal/broker/ops/convert", deps: []string{"rmq/internal/broker/addon/delay"}}, ""},
		{pkg{path: "rmq/internal/broker/core/pull", deps: []string{"rmq/internal/broker/addon/delay"}}, "the core imports only"},
		{pkg{path: "rmq/internal/broker/core/pull", deps: []string{"rmq/internal/broker/ops/admin"}}, "the core imports only"},
		{pkg{path: "rmq/internal/broker/addon/txn", deps: []string{"rmq/internal/broker/addon/delay"}}, "its own room"},
		{pkg{path: "rmq/internal/broker/addon/txn", deps: []string{"rmq/internal/broker/ops/admin"}}, "its own room"},
		{pkg{path: "rmq/newroom"}, "stands on no floor"},
		{pkg{path: "rmq/internal/newroom"}, "stands on no floor"},
		{pkg{path: "rmq/internal/disk/newroom", deps: []string{"rmq/internal/disk/gather", "rmq/message"}}, ""},
		{pkg{path: "rmq/internal/disk/newroom", deps: []string{"rmq/engine"}}, "(floor 2) reaches rmq/engine (floor 3)"},
		{pkg{path: "rmq/engine/internal/queue", deps: []string{"rmq/engine/internal/repair"}}, "after it in engineOrder"},
		{pkg{path: "rmq/engine", deps: []string{"rmq/internal/measure/results"}}, "(floor 3) reaches rmq/internal/measure/results (floor 5)"},
		{pkg{path: "rmq/internal/measure/results", deps: []string{"rmq/internal/disk/format"}}, "must not reach rmq/internal/disk/format"},
		{pkg{path: "rmq/internal/bench/harness", deps: []string{"rmq/engine"}}, "must not reach rmq/engine"},
		{pkg{path: "rmq/engine", deps: []string{"github.com/spf13/pflag"}}, "must not reach github.com/spf13/pflag"},
		{pkg{path: "rmq/cmd/rmqbench", deps: []string{"rmq/internal/lab/crashtest"}}, "for tests"},
		{pkg{path: "rmq/cmd/mqbroker", deps: []string{"github.com/nats-io/nats.go"}}, "which is for rmq/internal/bench/driver/nats"},
		{pkg{path: "rmq/message", imports: []string{"net"}}, "must not import net"},
		{pkg{path: "rmq/internal/base/watermark", deps: []string{"rmq/internal/base/vfs"}}, "must not reach rmq/internal/base/vfs"},
	} {
		got := strings.Join(complaints(c.pkg), "\n")
		if c.want == "" {
			require.Empty(t, got)
			continue
		}
		require.Contains(t, got, c.want)
	}
}

// Proves that in the broker only package lead reads the status of the log. The root hands it to programs unread.
func TestOnlyLeadReadsStatus(t *testing.T) {
	reads := regexp.MustCompile(`replication\.(Status|Info|ParseInfo)\b|\.Status\(\)`)
	passes := []string{
		"func (b *Broker) Replication() replication.Status {",
		"return b.lead.Status()",
	}
	readers := map[string]bool{}
	for _, name := range programs(t) {
		if !under(name, "internal/broker") || under(name, "internal/broker/brokertest") {
			continue
		}
		text, err := os.ReadFile(path.Join(root, name))
		require.NoError(t, err)
		for line := range strings.Lines(string(text)) {
			if reads.MatchString(line) && !slices.Contains(passes, strings.TrimSpace(line)) {
				readers[path.Dir(name)] = true
			}
		}
	}
	require.Equal(t, map[string]bool{"internal/broker/core/lead": true}, readers)
}

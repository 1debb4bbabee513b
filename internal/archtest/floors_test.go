package archtest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// floors says on which floor a package lives; imports go down only. The longest prefix counts, and
// every package needs a line, so that a new one is placed on purpose.
var floors = map[string]int{
	"rmq/internal/clockstep": -1, "rmq/internal/steady": -1, "rmq/internal/steady/steadytest": -2,
	"rmq/internal/host": -2, "rmq/internal/freeport": -1, "rmq/internal/scratch": 6, "rmq/internal/companion": 6, "rmq/rmqtest": 7,
	"rmq/internal/reach": -1, "rmq/internal/witness": -1, "rmq/internal/binenc": -1, "rmq/internal/buffers": -1, "rmq/internal/ieee": -1, "rmq/internal/vfs": -1, "rmq/internal/run": -1, "rmq/internal/watermark": -1, "rmq/internal/config": -1, "rmq/internal/diskstats": -1, "rmq/internal/version": -1, "rmq/internal/sharedkey": -1,
	"rmq/internal/sendtime": -1, "rmq/internal/sendtime/storeevents": 3,
	"rmq/internal/evidence": -1, "rmq/internal/background": -1, "rmq/internal/gather": 0, "rmq/internal/attribute": -1, "rmq/internal/quota": 0, "rmq/internal/attribute/unused": 3,
	"rmq/internal/health": -1, "rmq/internal/columns": -1, "rmq/internal/verdict": -1, "rmq/internal/texttable": -1, "rmq/internal/page": 0, "rmq/internal/borrow": 0, "rmq/internal/memory": 0,
	"rmq/internal/holdup": -1, "rmq/internal/retire": -1, "rmq/internal/withheld": -1, "rmq/message": 0, "rmq/engine/format": 0, "rmq/remoting/protocol": 0, "rmq/filter": 0,
	"rmq/internal/objectstore": 0, "rmq/internal/bakfile": 0, "rmq/internal/topicdirs": 0, "rmq/internal/certs": 0, "rmq/internal/daemon": 1, "rmq/internal/vfs/powercut": 0,
	"rmq/engine/mappedfile": 1, "rmq/internal/resume": 1, "rmq/auth": 1, "rmq/internal/factor": 1, "rmq/internal/factor/brokerkeys": 6,
	"rmq/engine":           2,
	"rmq/remoting":         2,
	"rmq/client":           3,
	"rmq/internal/nextack": -1, "rmq/internal/traffic": -1, "rmq/internal/shape": 0,
	"rmq/engine/storetool": 3, "rmq/results": 3, "rmq/results/report": 4,
	"rmq/replication/modes": 0, "rmq/replication": 3, "rmq/replication/ha": 4, "rmq/replication/ha/internal/failover": 0, "rmq/replication/ha/internal/role": 1, "rmq/replication/raftlog": 4,
	"rmq/broker/tablelog": 4, "rmq/broker/tier": 4, "rmq/broker/pop": 4, "rmq/broker/lite": 4, "rmq/broker/timer": 4, "rmq/broker/transaction": 4, "rmq/broker": 5, "rmq/namesrv": 4,
	"rmq/internal/overview": 4, "rmq/console": 6, "rmq/proxy": 6, "rmq/proxy/v2": 0,
	"rmq/internal/fingerprint": 3, "rmq/internal/userdiff": 5,
	"rmq/internal/lab/drive": 0, "rmq/internal/lab/wan": 0, "rmq/internal/lab/builds": 0, "rmq/internal/lab/memnet": 0, "rmq/internal/lab/grpcclient": 1, "rmq/internal/lab/cluster": 4, "rmq/internal/lab/ledger": 4, "rmq/internal/lab/running": 5, "rmq/internal/lab/seaweed": 5, "rmq/internal/lab/fault": 5, "rmq/internal/lab/fault/report": 6,
	"rmq/internal/lab/ring": 0, "rmq/internal/lab/repeat": 0, "rmq/internal/lab/guest": 5,
	"rmq/bench/probe": 4, "rmq/bench": 5, "rmq/bench/internal/turns": 1, "rmq/bench/internal/stream": 0, "rmq/bench/internal/pending": 0, "rmq/bench/internal/sockets": 0, "rmq/bench/driver": 6, "rmq/bench/failover": 7,
	"rmq/bench/driver/embedded": 7, "rmq/bench/driver/exec": 7, "rmq/bench/driver/grpc": 7, "rmq/bench/driver/artemis": 7, "rmq/bench/driver/kafka": 7, "rmq/bench/driver/nats": 7, "rmq/bench/driver/pulsar": 8, "rmq/bench/driver/rabbitmq": 7, "rmq/bench/driver/rocketmq": 8,
	"rmq/cmd/rmqbench/internal/resultdir": 6,
	"rmq/cmd/rmqbench/internal/outage":    5, "rmq/cmd/rmqbench/internal/sweep": 7,
	"rmq/cmd/internal/zone": 7, "rmq/cmd/internal/yamldocs": 7, "rmq/cmd/internal": 8, "rmq/cmd/rmqbench/internal": 8, "rmq/cmd": 9, "rmq/cmd/mqbroker/server": 9, "rmq/cmd/mqbroker": 10,
}

// brokerOrder lists the packages below broker/internal. They share the floor of the broker, and each imports only those
// before it. A package that is not listed comes after them all: it needs a place once another one imports it. None can
// hold the Broker, which imports them.
var brokerOrder = strings.Fields(`
	reject names fair shardmap stats conf resend revive node metrics rpc longpoll feature budget
	tables metadata register clients clocks delay pull receive produce progress reconfig tiering storage slave admin monitor convert restore`)

// engineOrder is the same for engine/internal, so that no part can know the Store.
var engineOrder = strings.Fields(`logmap disk layout frame keyindex queue commit commitlog repair`)

// raftlogOrder is the same for replication/raftlog/internal, so that no part can know the Node.
var raftlogOrder = strings.Fields(`gate serverid leadership meter storage transport repair identity`)

// placeOf returns the package that p is a part of, and the place of p in its order. That package itself comes last.
func placeOf(p string) (whole string, place int) {
	for whole, order := range map[string][]string{"rmq/broker": brokerOrder, "rmq/engine": engineOrder, "rmq/replication/raftlog": raftlogOrder} {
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

// testOnly are rooms that no program links.
var testOnly = []string{"rmq/cmd/internal/helptest", "rmq/engine/internal/enginetest", "rmq/broker/internal/brokertest", "rmq/internal/archtest", "rmq/internal/virtualtime", "rmq/internal/certs/certtest", "rmq/internal/crashtest", "rmq/internal/lab/labtest", "rmq/internal/lab/sim", "rmq/internal/objectstore/s3test", "rmq/internal/vfs/powercut", "rmq/internal/vfs/vfstest", "rmq/replication/conformance", "rmq/replication/raftlog/internal/raftlogtest", "rmq/results/resultstest", "rmq/test"}

// never are packages that must not be reached by any detour, though the floors would allow it.
var never = map[string][]string{
	"rmq/internal/binenc":    {"rmq"},
	"rmq/internal/buffers":   {"rmq"},
	"rmq/internal/certs":     {"github.com"},
	"rmq/internal/config":    {"rmq"},
	"rmq/internal/daemon":    {"github.com"},
	"rmq/internal/ieee":      {"rmq"},
	"rmq/internal/sharedkey": {"rmq"},
	"rmq/internal/version":   {"rmq"},
	"rmq/internal/watermark": {"rmq"},
	"rmq/message":            {"rmq/internal/vfs", "rmq/internal/run", "rmq/internal/watermark", "rmq/engine"},
	"rmq/engine/format":      {"rmq/internal/vfs", "rmq/internal/run", "rmq/internal/watermark", "rmq/message"},
	"rmq/filter":             {"rmq/internal/vfs", "rmq/internal/run", "rmq/internal/watermark", "rmq/internal/config", "rmq/message"},
	"rmq/remoting/protocol":  {"rmq/internal/vfs", "rmq/internal/run", "rmq/internal/watermark", "rmq/internal/config", "rmq/message", "rmq/engine", "net"},
	"rmq/engine/mappedfile":  {"rmq/message"},
	"rmq/auth":               {"rmq/message", "rmq/engine", "rmq/internal/vfs"},
	"rmq/engine":             {"github.com/spf13", "github.com/HdrHistogram", "net/http"},
	"rmq/engine/storetool":   {"github.com/spf13", "net/http"},
	"rmq/remoting":           {"rmq/engine", "rmq/internal/vfs", "github.com/spf13", "net/http"},
	"rmq/client":             {"rmq/engine", "rmq/broker", "rmq/namesrv", "github.com/spf13", "net/http"},
	"rmq/replication":        {"rmq/remoting", "rmq/client", "rmq/broker", "rmq/namesrv", "github.com/spf13", "net/http"},
	"rmq/results":            {"rmq/engine", "rmq/bench", "rmq/message", "net/http"},
	"rmq/results/report":     {"rmq/engine", "rmq/bench", "rmq/message", "net/http"},
	"rmq/broker":             {"rmq/namesrv", "rmq/client", "rmq/bench", "rmq/results", "github.com/spf13"},
	"rmq/namesrv":            {"rmq/engine", "rmq/broker", "rmq/replication", "github.com/spf13"},
	"rmq/bench":              {"rmq/engine"},
	"rmq/bench/probe":        {"rmq/engine", "rmq/message", "rmq/internal/vfs"},

	"rmq/replication/ha/internal/role":            {"rmq/engine", "rmq/internal/run", "net"},
	"rmq/replication/raftlog/internal/leadership": {"rmq", "github.com", "net", "context"},
}

// only are modules that only these packages reach, and what is below them.
var only = map[string][]string{
	"github.com/twmb/franz-go": {"rmq/bench/driver/kafka", "rmq/cmd/rmqbench"},
	"github.com/nats-io":       {"rmq/bench/driver/nats", "rmq/cmd/rmqbench"},
	"github.com/synadia-io":    {"rmq/bench/driver/nats", "rmq/cmd/rmqbench"},
	"github.com/apache":        {},
	"google.golang.org/grpc":   {"rmq/proxy", "rmq/cmd/mqbroker", "rmq/cmd/mqadmin", "rmq/rmqtest", "rmq/internal/lab/grpcclient", "rmq/bench/driver/grpc", "rmq/cmd/rmqbench"},
	"github.com/rabbitmq":      {"rmq/bench/driver/rabbitmq", "rmq/cmd/rmqbench"},
	"github.com/Azure":         {"rmq/bench/driver/artemis", "rmq/cmd/rmqbench"},
	"github.com/hanwen":        {"rmq/internal/lab/drive", "rmq/cmd/rmqbench"},
	"github.com/olekukonko":    {"rmq/internal/texttable", "rmq/internal/page", "rmq/results/report", "rmq/internal/lab/fault/report", "rmq/cmd/rmqbench"},
}

// neverDirect are imports that must not stand in the files of a package, though something below it
// may have them.
var neverDirect = map[string][]string{
	"rmq/message":           {"os", "net"},
	"rmq/remoting/protocol": {"os", "net", "time"},
	"rmq/engine/format":     {"os", "net", "time"},
	"rmq/engine":            {"golang.org/x/sys/unix", "github.com/edsrzf/mmap-go", "syscall"},
}

// pkg is what the checks need of a line of go list.
type pkg struct {
	path          string
	imports, deps []string
}

func under(p string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(r string) bool { return p == r || strings.HasPrefix(p, r+"/") })
}

func floorOf(p string) (int, bool) {
	for ; p != "."; p = path.Dir(p) {
		if f, ok := floors[p]; ok {
			return f, true
		}
	}
	return 0, false
}

// complaints are all ways in which p breaks the rules of the house.
func complaints(p pkg) []string {
	if under(p.path, testOnly...) {
		return nil
	}
	floor, ok := floorOf(p.path)
	if !ok {
		return []string{p.path + " stands on no floor: add it to the table, or put it where it belongs"}
	}
	whole, place := placeOf(p.path)
	var bad []string
	for _, dep := range p.deps {
		if under(dep, "rmq") {
			f, ok := floorOf(dep)
			depWhole, depPlace := placeOf(dep)
			switch {
			case under(dep, testOnly...):
				bad = append(bad, fmt.Sprintf("%s reaches %s, which is for tests", p.path, dep))
			case place >= 0 && depWhole == whole:
				if depPlace >= place {
					bad = append(bad, fmt.Sprintf("%s reaches %s, which comes after it in %sOrder", p.path, dep, path.Base(whole)))
				}
			case ok && f >= floor:
				bad = append(bad, fmt.Sprintf("%s (floor %d) reaches %s (floor %d)", p.path, floor, dep, f))
			}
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
		if slices.Contains(neverDirect[cmp.Or(whole, p.path)], imp) && path.Base(p.path) != "logmap" {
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
	lines := map[string]int{"broker": 0, "replication/raftlog": 0}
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
		{pkg{path: "rmq/message", deps: []string{"rmq/internal/binenc"}}, ""},
		{pkg{path: "rmq/bench/driver/embedded", deps: []string{"rmq/engine", "rmq/bench"}}, ""},
		{pkg{path: "rmq/broker/internal/pull", deps: []string{"rmq/broker/internal/node"}}, ""},
		{pkg{path: "rmq/broker/internal/node", deps: []string{"rmq/broker/internal/pull"}}, "comes after it"},
		{pkg{path: "rmq/broker/internal/newpart", deps: []string{"rmq/broker/internal/admin"}}, ""},
		{pkg{path: "rmq/broker/internal/admin", deps: []string{"rmq/broker/internal/newpart"}}, "comes after it"},
		{pkg{path: "rmq/broker/internal/newpart", deps: []string{"rmq/broker/internal/another"}}, "comes after it"},
		{pkg{path: "rmq/newroom"}, "stands on no floor"},
		{pkg{path: "rmq/engine/internal/queue", deps: []string{"rmq/engine/internal/repair"}}, "after it in engineOrder"},
		{pkg{path: "rmq/engine", deps: []string{"rmq/results"}}, "(floor 2) reaches rmq/results (floor 3)"},
		{pkg{path: "rmq/results", deps: []string{"rmq/engine/format"}}, "must not reach rmq/engine/format"},
		{pkg{path: "rmq/bench", deps: []string{"rmq/engine"}}, "must not reach rmq/engine"},
		{pkg{path: "rmq/engine", deps: []string{"github.com/spf13/pflag"}}, "must not reach github.com/spf13/pflag"},
		{pkg{path: "rmq/cmd/rmqbench", deps: []string{"rmq/internal/crashtest"}}, "for tests"},
		{pkg{path: "rmq/cmd/mqbroker", deps: []string{"github.com/nats-io/nats.go"}}, "which is for rmq/bench/driver/nats"},
		{pkg{path: "rmq/message", imports: []string{"net"}}, "must not import net"},
		{pkg{path: "rmq/internal/watermark", deps: []string{"rmq/internal/vfs"}}, "must not reach rmq/internal/vfs"},
	} {
		got := strings.Join(complaints(c.pkg), "\n")
		if c.want == "" {
			require.Empty(t, got)
			continue
		}
		require.Contains(t, got, c.want)
	}
}

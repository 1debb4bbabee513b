package labtest

import (
	"cmp"
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// tierVariable is empty in the first tier, go test ./... It is "long" in make test-long and in the short form of a suite,
// and "full" in the whole suite.
const tierVariable = "RMQ_TESTS"

func firstTier() bool { return os.Getenv(tierVariable) == "" }

// Full reports whether a suite runs whole, and not in the short form of CI.
func Full() bool { return os.Getenv(tierVariable) == "full" }

// Long leaves a test to make test-long.
func Long(t testing.TB) {
	t.Helper()
	if postpones(t) {
		t.Skip("it is long: run make test-long, or set RMQ_TESTS=long")
	}
}

// Needs leaves a test to make test-long, where it fails on a machine that lacks something.
func Needs(t testing.TB, needs ...Need) {
	t.Helper()
	var all []string
	for _, n := range needs {
		all = append(all, n.What)
	}
	if postpones(t) {
		t.Skipf("it needs %s: run make test-long, or set RMQ_TESTS=long", strings.Join(all, ", "))
	}
	for _, n := range needs {
		if why := n.Missing(); why != "" {
			t.Fatalf("it needs %s: %s", n.What, why)
		}
	}
}

// NoRace skips a test under the race detector.
func NoRace(t testing.TB, why string) {
	t.Helper()
	if Race {
		t.Skip("not under the race detector: " + why)
	}
}

// Sample is [Rounds] for a test that runs in both tiers, with few rounds in the first.
func Sample(t testing.TB, few, usual int) int {
	t.Helper()
	if postpones(t) {
		usual = few
	}
	return Rounds(t, usual)
}

// Checks sets the number of rapid's checks in the first tier. The test must not be parallel.
func Checks(t testing.TB, few int) {
	t.Helper()
	f := flag.Lookup("rapid.checks")
	if !postpones(t) || f.Value.String() != "100" {
		return
	}
	_ = f.Value.Set(strconv.Itoa(few)) // both are numbers
	t.Cleanup(func() { _ = f.Value.Set(f.DefValue) })
}

// postpones reports whether this is the first tier. make test-long finds its tests by the calls in their own source, so
// one that a helper has skipped would never run.
func postpones(t testing.TB) bool {
	t.Helper()
	if !firstTier() {
		return false
	}
	pc, _, _, _ := runtime.Caller(2)
	test, _, _ := strings.Cut(t.Name(), "/")
	if caller := runtime.FuncForPC(pc).Name(); !slices.Contains(strings.Split(caller, "."), test) {
		t.Fatalf("make test-long would not find this test: move the call from %s to %s", caller, test)
	}
	return true
}

// Rounds returns how often a test repeats its trial: RMQ_ROUNDS, or usual.
func Rounds(t testing.TB, usual int) int {
	t.Helper()
	return int(number(t, "RMQ_ROUNDS", uint64(usual)))
}

// Seed returns RMQ_SEED or a new seed, and prints it.
func Seed(t testing.TB) uint64 {
	t.Helper()
	return SeedOr(t, rand.Uint64N(1e9))
}

// SeedOr returns RMQ_SEED or usual, and prints it.
func SeedOr(t testing.TB, usual uint64) uint64 {
	t.Helper()
	seed := number(t, "RMQ_SEED", usual)
	t.Logf("RMQ_SEED=%d", seed)
	return seed
}

func number(t testing.TB, variable string, usual uint64) uint64 {
	t.Helper()
	text := cmp.Or(os.Getenv(variable), strconv.FormatUint(usual, 10))
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%s: use a whole number", variable, text)
	}
	return n
}

// Need is something that not every machine has.
type Need struct {
	What    string
	Missing func() string // the reason; "" if the machine has it
}

// Tool is the need for a program.
func Tool(name string) Need {
	return Need{What: name, Missing: func() string {
		if _, err := exec.LookPath(name); err != nil {
			return "install it, or run make tools ALL=1"
		}
		return ""
	}}
}

// Root is the need for root, with the right to make namespaces and mounts.
var Root = Need{What: "root", Missing: func() string {
	out, err := exec.CommandContext(context.Background(), "unshare", "--net", "--pid", "--fork", "--mount", "true").CombinedOutput()
	if err != nil {
		return cmp.Or(strings.TrimSpace(string(out)), err.Error())
	}
	return ""
}}

// Chromium returns the program in CHROMIUM, or the usual name that this machine has.
func Chromium() string {
	for _, name := range []string{os.Getenv("CHROMIUM"), "chromium", "chromium-browser", "google-chrome"} {
		if _, err := exec.LookPath(name); err == nil {
			return name
		}
	}
	return "chromium"
}

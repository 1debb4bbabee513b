//go:build drills

package corruption

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/probe"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/replication/modes"
)

// topology is a way to keep the log, with the victims that it has.
type topology struct {
	modes   []string // its lanes take them in turn
	victims []string
	lanes   int // runs mostly wait; all lanes together must fit the ports of one process
	short   int // lanes of the short form
}

var topologies = []topology{
	{[]string{modes.None}, []string{"single"}, 3, 2},
	{[]string{modes.Sync, modes.Sync, modes.Async}, []string{"master", "slave", "pair"}, 6, 3},
	{[]string{modes.Raft}, []string{"leader", "follower", "group"}, 7, 4},
	{[]string{modes.SyncFailover}, []string{"active", "standby", "partners"}, 4, 0},
}

// Proves that the sweep has lanes for each mode of the registry.
func TestEveryMode(t *testing.T) {
	var have []string
	for _, top := range topologies {
		have = append(have, top.modes[:min(len(top.modes), top.lanes)]...)
	}
	require.Subset(t, have, modes.Names())
}

// shortCells is the number of cells that each lane runs in the short form.
const shortCells = 4

// result is the end of the run of one cell.
type result struct {
	Cell    string        `json:"cell"`
	Outcome fault.Outcome `json:"outcome"` // "": the damage cannot change this file
	Why     string        `json:"why,omitempty"`
}

// sweep is one run of the test.
type sweep struct {
	*testing.T
	seed   uint64
	short  bool
	filter *regexp.Regexp
	work   string // has the results so far, and the logs and stores of red runs

	mu   sync.Mutex
	done map[string]result
	file *os.File // done, a line for each
}

// TestCorruption proves that nothing acknowledged is lost and no operator is needed while one replica has a sound copy
// of each record, and that any other loss is named exactly. Without RMQ_WORK and RMQ_CELLS it runs a few cells.
//
//	RMQ_SEED=N        draws the places of the damage
//	RMQ_CELLS=REGEXP  selects cells by their name
//	RMQ_WORK=DIR      keeps results and the logs and stores of red runs; a cell that has a result there is left out
//	RMQ_RESULTS=DIR   gets the counts of a whole sweep
func TestCorruption(t *testing.T) {
	s := newSweep(t)
	var all sync.WaitGroup
	for _, top := range topologies {
		var once sync.Once
		var cells chan cell
		for i := range s.lanes(top) {
			all.Go(func() {
				// Lanes differ in the flush mode, and those of a pair in the replication mode too.
				repl := top.modes[i%len(top.modes)]
				l, err := newLane(t, top, repl, []string{"sync", "async"}[i%2])
				if err != nil {
					t.Errorf("the stores of %s cannot be written: %v", repl, err)
					return
				}
				once.Do(func() { cells = s.choose(top, l.cells()) })
				for c := range cells {
					s.run(l, c)
				}
			})
		}
	}
	all.Wait()
	s.report()
}

func newSweep(t *testing.T) *sweep {
	s := &sweep{T: t, work: os.Getenv("RMQ_WORK"), done: map[string]result{}}
	var err error
	s.seed = labtest.SeedOr(t, 1)
	s.filter, err = regexp.Compile(os.Getenv("RMQ_CELLS"))
	require.NoError(t, err, "RMQ_CELLS is a regular expression")
	s.short = s.work == "" && os.Getenv("RMQ_CELLS") == ""
	if s.work == "" {
		s.work = t.TempDir()
	}

	require.NoError(t, os.MkdirAll(s.work, 0o755))
	name := filepath.Join(s.work, "results.jsonl")
	s.file, err = os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.file.Close()) })
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	for line := range bytes.Lines(text) {
		var r result
		require.NoError(t, json.Unmarshal(line, &r), name)
		s.done[r.Cell] = r
	}
	return s
}

// lanes returns how many clusters of a topology run at once.
func (s *sweep) lanes(top topology) int {
	// A victim that the filter does not name costs no stores.
	named := func(o topology) bool {
		return slices.ContainsFunc(o.victims, func(v string) bool { return strings.Contains(s.filter.String(), v) })
	}
	switch {
	case !named(top) && slices.ContainsFunc(topologies, named):
		return 0
	case s.short:
		return top.short
	case s.filter.String() != "":
		return top.lanes/3 + 1
	}
	return top.lanes
}

// choose returns the cells that are to run, in random order, so that any part of a sweep is a sample.
func (s *sweep) choose(top topology, all []cell) chan cell {
	rand.New(rand.NewPCG(s.seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if s.short {
		// Half of them damage the log.
		n := shortCells * s.lanes(top) / 2
		inLog := slices.DeleteFunc(slices.Clone(all), func(c cell) bool { return !c.inLog() })
		all = append(inLog[:n], slices.DeleteFunc(all, cell.inLog)[:n]...)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	cells := make(chan cell, len(all))
	for _, c := range all {
		if _, done := s.done[c.String()]; !done && s.filter.MatchString(c.String()) {
			cells <- c
		}
	}
	close(cells)
	s.Logf("%s: %d cells to run", top.victims, len(cells))
	return cells
}

// run runs a cell and records its result.
func (s *sweep) run(l *lane, c cell) {
	began := time.Now()
	x := l.newRun(c, s.seed)
	outcome, err := x.play()
	l.killAll()
	r := result{Cell: c.String(), Outcome: outcome}
	if err != nil {
		r.Outcome = fault.Red
		r.Why = strings.ReplaceAll(err.Error(), l.dir, "")
		story := fmt.Sprintf("%v, %s flush, %s replication: %s\n%s", c, l.Spec.Flush, l.Spec.Repl, r.Why, x.story())
		name := filepath.Join(s.work, strings.ReplaceAll(c.String(), "/", "_"))
		err := errors.Join(os.CopyFS(name, os.DirFS(l.dir)), os.WriteFile(name+".log", []byte(story), 0o644))
		if err != nil || s.short {
			name = story
		}
		s.Logf("RED after %.0f s: %v: %s\n%s", time.Since(began).Seconds(), c, r.Why, name)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.done[r.Cell] = r
	if err := json.NewEncoder(s.file).Encode(r); err != nil {
		s.Error(err)
	}
}

// report fails the test for each red cell, and saves the counts.
func (s *sweep) report() {
	whole := !s.Failed() && s.filter.String() == "" && !s.short
	sum := &fault.Sweep{Seed: s.seed}
	for name, r := range s.done {
		c := parseCell(name)
		if r.Outcome == fault.Red {
			s.Errorf("make corruption SEED=%d CELLS='^%s$': %s", s.seed, regexp.QuoteMeta(name), r.Why)
		}
		if r.Outcome != "" {
			sum.Add(c.victim+", "+c.state, c.file, c.damage, r.Outcome, "`"+name+"`: "+r.Why)
		}
	}
	slices.Sort(sum.Red)
	s.Log(sum)

	if dir := os.Getenv("RMQ_RESULTS"); dir != "" && whole {
		e := probe.CollectEnv(s.Context(), os.TempDir())
		sum.Env = fault.Environment{
			Commit:     fault.Build(s.Context()),
			Go:         e.Toolchain.Go,
			Kernel:     e.Host.Kernel,
			CPUs:       e.Host.CPUs,
			FileSystem: e.Disk.FSType,
		}
		require.NoError(s, sum.Save(dir))
	}
}

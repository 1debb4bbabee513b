package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/labtest"
	"rmq/internal/lab/resultstest"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

func TestMain(m *testing.M) {
	testscript.Main(goleakM{m}, map[string]func(){"rmqbench": main, "hold": hold, "mqbroker": plantedBroker, "mqnamesrv": nameServer})
}

// goleakM looks for goroutines that the tests left behind.
type goleakM struct{ m *testing.M }

func (g goleakM) Run() int {
	debug.SetGCPercent(1000) // each histogram leaves a megabyte of garbage
	code := g.m.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			println(err.Error())
			return 1
		}
	}
	return code
}

// hold opens a store and keeps it until it is told to end.
func hold() {
	s, err := engine.Open(context.Background(), engine.Options{Dir: os.Args[1], SegmentBytes: 1 << 20})
	if err != nil {
		println(err.Error())
		os.Exit(1)
	}
	must(os.WriteFile(os.Args[2], []byte("ready"), 0o644))
	end := make(chan os.Signal, 1)
	signal.Notify(end, os.Interrupt) // how testscript ends what is left in the background
	<-end
	must(s.Close())
}

func must(err error) {
	if err != nil {
		println(err.Error())
		os.Exit(1)
	}
}

// Shows what a user sees: exit codes, what is on stdout and what is not, and which files are left.
func TestScripts(t *testing.T) {
	labtest.Long(t)
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Setup: func(env *testscript.Env) error {
			shm := filepath.Join("/dev/shm", "rmqbench-test-"+strconv.Itoa(os.Getpid())+"-"+filepath.Base(env.WorkDir))
			env.Setenv("SHM", shm)
			env.Setenv("COLUMNS", "200")                // so that what is looked for stands on one line
			env.Defer(func() { _ = os.RemoveAll(shm) }) // normally gone already
			return nil
		},
		Condition: func(cond string) (bool, error) {
			u, err := vfs.OS.Usage("/dev/shm")
			return cond == "tmpfs" && err == nil && u.Type == vfs.Tmpfs && u.Avail > 1<<30, nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			// synth DIR SPEED [disturbed]: writes a made-up run.
			"synth": func(ts *testscript.TestScript, _ bool, args []string) {
				speed, err := strconv.ParseFloat(args[1], 64)
				ts.Check(err)
				_, err = resultstest.Write(ts.MkAbs(args[0]), resultstest.Options{
					Reps: 8, Seed: 1, DurS: 3, Speed: func(results.Cell, int) float64 { return speed },
					Edit: func(r *results.Rep) {
						if len(args) > 2 {
							r.Closed.Resources.StealS = new(r.Closed.MeasuredS)
						}
					},
				})
				ts.Check(err)
			},
			// interrupt FILE: waits until FILE exists, then sends SIGINT to the background command.
			"interrupt": func(ts *testscript.TestScript, _ bool, args []string) {
				pattern := ts.MkAbs(args[0])
				for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
					if m, _ := filepath.Glob(pattern); len(m) > 0 {
						break
					}
					if time.Now().After(end) {
						ts.Fatalf("%s never came", pattern)
					}
				}
				for _, c := range ts.BackgroundCmds() {
					ts.Check(c.Process.Signal(syscall.SIGINT))
				}
			},
			// awaitfile FILE: waits until it exists.
			"awaitfile": func(ts *testscript.TestScript, _ bool, args []string) {
				for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
					if _, err := os.Stat(ts.MkAbs(args[0])); err == nil {
						return
					}
					if time.Now().After(end) {
						ts.Fatalf("%s never came", args[0])
					}
				}
			},
		},
	})
}

// Shows that sizes are read in the units that people write, and refused with a usable one.
func TestParseSize(t *testing.T) {
	for s, want := range map[string]int64{"1KiB": 1024, "128B": 128, "4096": 4096, "1.5MiB": 3 << 19, "2GiB": 2 << 30, "1KB": 1000, "4K": 4096, "4k": 4096} {
		got, err := factor.Size(s)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for _, s := range []string{"", "KiB", "-1", "1 2", "1e30GiB", "NaN"} {
		_, err := factor.Size(s)
		require.ErrorContains(t, err, "is not a size: use", s)
	}
}

// Shows that progress says where the run is, and that without a terminal a line comes when the place
// changes and otherwise seldom.
func TestProgressLines(t *testing.T) {
	s := harness.Progress{Step: 2, Steps: 12, Cell: "sync-t256", Part: results.PartOpen, Phase: "measure", RatePerS: 148_200, P99US: 1120, ETA: 63 * time.Second}
	require.Equal(t, "   7s cell 2 of 12: sync-t256, open loop: measure  148 k msg/s  p99 1.12 ms, 1m3s left", describe(s, 7*time.Second))
	for _, width := range []int{40, 79, 100} {
		require.LessOrEqual(t, utf8.RuneCountInString(fitted(s, describe(s, time.Hour), time.Hour, width)), width)
	}
	require.Equal(t, "   7s cell 2 of 12, open loop: measure  148 k msg/s  p99 1.12 ms, 1m3s left", fitted(s, describe(s, 7*time.Second), 7*time.Second, 79))
	var lines counter
	p := newProgress(&lines, time.Hour)
	for range 5 {
		p.update(s)
	}
	s.Part = results.PartClosed
	p.update(s)
	p.close()
	require.EqualValues(t, 2, lines)

	var b bytes.Buffer
	p = newProgress(&b, time.Hour)
	p.names = map[string]string{"sync-t256": "sync flush, 256 topics"}
	s.Phase = harness.PhaseMeasured
	p.update(s)
	require.Equal(t, "   0s sync flush, 256 topics: 148 k msg/s at full speed, service time p99 1.12 ms\n", b.String())
}

type counter int

func (c *counter) Write(b []byte) (int, error) { *c++; return len(b), nil }

// Proves that --strict fails a run that was disturbed, by the gates that it names only.
func TestStrictRun(t *testing.T) {
	st, err := resultstest.Write(filepath.Join(t.TempDir(), "run"), resultstest.Options{Reps: 1, DurS: 1, Edit: func(r *results.Rep) {
		r.Closed.Resources.StealS = new(r.Closed.MeasuredS)
	}})
	require.NoError(t, err)
	load := func() *results.Run {
		run, err := st.Load()
		require.NoError(t, err)
		return run
	}
	require.NoError(t, undisturbed(load(), []string{"foreign-cpu"}))
	for _, gates := range [][]string{{allGates}, {"free-disk", "steal"}} {
		err = undisturbed(load(), gates)
		require.EqualError(t, err, "--strict: 4 measurements failed steal")
		var ee *exitError
		require.ErrorAs(t, err, &ee)
		require.Equal(t, exitUndecided, ee.code)
	}
}

// Proves that a run that may write little is not given segments that take longer to prepare than to fill.
func TestSegmentsFitTheRun(t *testing.T) {
	for maxBytes, want := range map[string]string{"auto": "7MiB", "0": "7MiB", "100MiB": "64MiB", "512MiB": "128MiB", "1TiB": "1GiB"} {
		f := parsed(t, "--max-bytes="+maxBytes)
		f.preset("segment", "7MiB")
		f.fitSegment()
		require.Equal(t, want, f.text("segment"), maxBytes)
	}
}

// Proves that flags reach the servers of others, and that a run says which do not.
func TestFlagsForOthers(t *testing.T) {
	f := parsed(t, "--driver=exec:mine,nats,kafka,rocketmq,ours --write=mmap --linger=5ms --with-tags")
	cells, err := f.cells()
	require.NoError(t, err)
	waits := map[string]string{}
	for _, c := range cells {
		waits[c.Driver] = c.Extra["linger"]
	}
	require.Equal(t, map[string]string{"exec:mine": "5ms", "nats": "", "kafka": "5ms", "rocketmq": "", "ours": ""}, waits)
	require.Equal(t, []string{
		"--driver=exec:mine has no --write, --with-tags", "--driver=nats has no --write, --linger, --with-tags",
		"--driver=kafka has no --write, --with-tags", "--driver=rocketmq has no --write, --linger",
	}, f.leftOut([]string{"exec:mine", "nats", "kafka", "rocketmq", "ours"}))
}

// Proves that the help of every flag names its value in one word.
func TestFlagValues(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			name, _ := pflag.UnquoteUsage(f)
			require.NotContains(t, name, " ", "%s --%s", cmd.CommandPath(), f.Name)
		})
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newRootCmd(io.Discard, io.Discard))
}

// parsed returns the flags of run for a command line.
func parsed(t *testing.T, line string) *runFlags {
	t.Helper()
	f := &runFlags{}
	f.declare(pflag.NewFlagSet("run", pflag.ContinueOnError))
	require.NoError(t, f.all.Parse(strings.Fields(line)))
	f.imply()
	f.chooseDriver()
	return f
}

// A script may pass an empty value, which leaves the choice to --quick.
func TestEmptyValue(t *testing.T) {
	var out strings.Builder
	require.Zero(t, realMain([]string{"--quick", "--driver=null", "--duration=", "--dry-run"}, &out, &out), out.String())
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmq/bench/driver/peer"
	"rmq/bench/driver/rocketmq"
	"rmq/bench/probe"
	"rmq/internal/factor"
	"rmq/internal/lab/drive"
	"rmq/internal/version"
	"rmq/replication/modes"
	"rmq/results"
	"rmq/results/report"
)

// cutFlags are the flags of powercut, as typed.
type cutFlags struct {
	driver  string
	flush   string
	repl    string
	size    string
	load    string // --duration
	timeout string
	disk    string
	dir     string
	out     string
	trials  int
	seed    int64
	add     bool
	resume  bool
}

const (
	defaultCutLoad = "40s"
	settling       = 5 * time.Second // see peer.Driver.Settle
)

// doubtful is the least number of trials for a system that has lost messages that it promises to keep.
const doubtful = 3

func newPowerCutCmd(stdout, stderr io.Writer) *cobra.Command {
	var f cutFlags
	cmd := &cobra.Command{
		Use:   "powercut",
		Short: "Measure message loss after a power cut",
		Long: `Measure message loss after a power cut.

Starts each system on a drive of its own, sends it messages until it has settled and for --duration more, cuts the power of all its nodes at once, starts the same processes again and reads everything back. The drive has a write cache: what was written and not flushed may be gone, in any order.

A system that breaks its guarantee is run three times before the table says so. Needs root and /dev/fuse.`,
		Example: `  rmqbench powercut --driver=ours,kafka,nats --flush=async,sync
  rmqbench powercut --driver=ours --repl=none,group --trials=10`,
		Args: args(cobra.NoArgs, "no arguments, only flags"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runPowerCuts(cmd.Context(), &f, stdout, stderr)
		},
	}

	// The help lists the flags in this order.
	fl := cmd.Flags()
	fl.SortFlags = false
	fl.StringVar(&f.driver, "driver", "ours", "systems, with commas: ours, "+strings.Join(peerNames(), ", "))
	fl.StringVar(&f.flush, "flush", "async,sync", "when a message is acknowledged: async (page cache), sync (disk)")
	fl.StringVar(&f.repl, "repl", "none", "none, or group: three nodes, which lose their power together")
	fl.IntVar(&f.trials, "trials", 1, "power cuts of each system at each setting")
	fl.StringVar(&f.load, "duration", defaultCutLoad, "load before the cut, after the system has settled; the kernel writes back within about 30s")
	fl.StringVar(&f.size, "size", "1KiB", "message body")
	fl.StringVar(&f.timeout, "timeout", "3m", "after which a system counts as one that does not come back")
	fl.StringVar(&f.disk, "disk", "8GiB", "size of the drive; takes no more room than what is written to it")
	fl.Int64Var(&f.seed, "seed", 1, "of what each cut takes")
	fl.StringVar(&f.dir, "dir", "", "directory for the drive (default <out>/data)")
	fl.StringVar(&f.out, "out", "", "directory of the run (default results/powercut-<time>)")
	fl.BoolVar(&f.add, "add", false,
		"keep the power cuts that --out holds, and replace only the rows that are measured now")
	fl.BoolVar(&f.resume, "resume", false, "keep the power cuts that --out holds, if any, and measure only the missing rows")
	return cmd
}

// begin returns the run that takes the rows: a new one, or with --add the one in --out.
func (f *cutFlags) begin(command []string, load time.Duration) (*results.PowerCuts, error) {
	if f.resume && f.out == "" {
		return nil, usage("--resume needs the --out of the power cuts that it goes on with")
	}
	run, err := results.ReadPowerCuts(f.out)
	if !f.add && (!f.resume || errors.Is(err, results.ErrNoRun)) {
		return &results.PowerCuts{
			SettleS: min(settling, load).Seconds(),
			Started: time.Now(),
			Version: version.String(),
			Command: command,
			Seed:    f.seed,
			LoadS:   load.Seconds(),
			Sysctl:  probe.Sysctl(),
		}, nil
	}
	if err != nil {
		return nil, usage("--add needs the --out of earlier power cuts: %v", err)
	}
	// Further rows are measured as the earlier ones were.
	if run.LoadS != load.Seconds() && f.load != defaultCutLoad {
		return nil, usage("--duration=%v differs from that of the power cuts in %s: use --duration=%gs",
			load, f.out, run.LoadS)
	}
	if f.add {
		run.Added = append(run.Added, command)
	}
	return run, nil
}

// settings returns the cells to be played, and the system of each.
func (f *cutFlags) settings() (cells []results.Cell, systems []peer.System, err error) {
	known := append([]peer.System{rocketmq.Ours{}}, peers...)
	size, sizeErr := parseSize("size", f.size)
	names, nameErr := list("driver", f.driver)
	flushes, flushErr := list("flush", f.flush)
	repls, replErr := list("repl", f.repl)
	if err := errors.Join(sizeErr, nameErr, flushErr, replErr); err != nil {
		return nil, nil, err
	}

	for _, repl := range repls {
		repl = factor.Mode(repl)
		if m := modes.Named(repl); !m.Known() || m.HasSlaves() {
			return nil, nil, usage("--repl=%s is unknown: use none or group", repl)
		}
		for _, flush := range flushes {
			if flush != "async" && flush != "sync" {
				return nil, nil, usage("--flush=%s is unknown: use async or sync", flush)
			}
			for _, name := range names {
				i := indexOfSystem(known, name)
				if i < 0 {
					return nil, nil, usage("--driver=%s is unknown: use some of ours, %s",
						name, strings.Join(peerNames(), ", "))
				}
				cells = append(cells, results.Cell{
					Driver:    name,
					Flush:     flush,
					Repl:      repl,
					Topics:    1,
					Queues:    4,
					SizeBytes: int(size),
					Producers: 8,
					Window:    8,
				})
				systems = append(systems, known[i])
			}
		}
	}
	return cells, systems, nil
}

// runPowerCuts is the command powercut.
func runPowerCuts(ctx context.Context, f *cutFlags, stdout, stderr io.Writer) error {
	cells, systems, err := f.settings()
	if err != nil {
		return err
	}
	load, loadErr := parseDuration("duration", f.load)
	patience, timeErr := parseDuration("timeout", f.timeout)
	disk, diskErr := parseSize("disk", f.disk)
	home, homeErr := peersHome()
	err = errors.Join(
		loadErr,
		timeErr,
		diskErr,
		homeErr,
		localPath("dir", f.dir),
		localPath("out", f.out),
	)
	if err != nil {
		return err
	}
	if f.trials < 1 {
		return usage("--trials=%d is out of range: use 1 or more", f.trials)
	}
	run, err := f.begin(commandLine(), load)
	if err != nil {
		return err
	}

	load = time.Duration(run.LoadS * float64(time.Second))

	if why := drive.Missing(); why != "" {
		return usage("%s", why)
	}
	// newMachine mounts over the boot id. A mount namespace hides that from the rest of the host.
	if err := aloneOnLoopback(cells, "--mount"); err != nil {
		return err
	}

	if f.out == "" {
		f.out = filepath.Join("results", "powercut-"+runStamp())
	}
	if f.dir == "" {
		f.dir = filepath.Join(f.out, "data")
	}
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return usage("--dir: %v: choose a directory that can be written", err)
	}
	machine, err := newMachine(f.dir)
	if err != nil {
		return err
	}
	defer machine.close()

	for i, c := range cells {
		if f.resume && run.Has(c, f.trials) {
			continue
		}
		class, _ := results.DurabilityClass(c, "", false)
		installed := filepath.Join(home, systems[i].Name())
		cut := &results.Cut{
			Cell:   c,
			Class:  class,
			Target: systems[i].Describe(installed, c),
		}
		run.Put(cut)

		// A broken promise is played again, so that the table does not rest on one trial.
		playAgain := func(n int) bool {
			return n < doubtful && brokePromise(cut)
		}
		for n := 0; n < f.trials || playAgain(n); n++ {
			before := readCPUTimes()
			seed := uint64(f.seed) + uint64(n)
			d := peer.New(systems[i], home)
			d.Settle = time.Duration(run.SettleS * float64(time.Second))
			// After whole seconds the cut would always come just after a periodic flush.
			late := time.Duration(rand.New(rand.NewPCG(seed, 0)).Int64N(int64(min(d.Settle, time.Second)) + 1))
			r, err := machine.play(ctx, d, c, disk, seed, load+late, patience)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}

			nodes := strings.TrimPrefix(c.Mode().Label, c.Repl+", ")
			name := fmt.Sprintf("%s, %s flush, %s", cut.Target.Name, c.Flush, nodes)
			if err != nil {
				// Go on with the next system, so that the others still get their rows.
				cut.Absent = strings.ReplaceAll(err.Error(), "\n", "; ")
				fmt.Fprintf(stderr, "%s: %s\n", name, cut.Absent)
				break
			}
			cut.Trials = append(cut.Trials, results.CutTrial{
				Acked:      r.Acked,
				Missing:    r.Missing,
				LostS:      r.Lost.Seconds(),
				Twice:      r.Twice,
				BackS:      r.Back.Seconds(),
				Why:        r.Why,
				ForeignCPU: readCPUTimes().foreignSince(before),
			})
			back := r.Back.Round(time.Millisecond)
			outcome := fmt.Sprintf("%d of %d missing, back after %v", r.Missing, r.Acked, back)
			fmt.Fprintf(stderr, "%s, cut %d: %s\n", name, n+1, cmp.Or(r.Why, outcome))
			// Save after each trial, so that an interrupted run keeps what it has.
			if err := run.Write(f.out); err != nil {
				return err
			}
		}
	}

	writeErr := run.Write(f.out)
	printErr := report.NewPowerCuts(run).Text(stdout)
	if err := errors.Join(writeErr, printErr); err != nil {
		return err
	}
	fmt.Fprintf(stderr, "rmqbench: the run is in %s\n", f.out)
	for _, cut := range run.Systems {
		if cut.Cell.Driver == "ours" && brokePromise(cut) {
			return &exitError{exitFailed, errors.New("messages are missing that were acknowledged as safe")}
		}
	}
	return nil
}

// brokePromise reports whether a system has lost messages that its settings promise to keep.
func brokePromise(cut *results.Cut) bool {
	return cut.Promised() && cut.Total().Missing > 0
}

// cpuTimes are seconds of all cores together.
type cpuTimes struct {
	all  float64 // since the machine started, idle or not
	busy float64 // of all processes
	own  float64 // of this process and its children that have ended
}

// readCPUTimes returns zeros where the kernel offers none.
func readCPUTimes() (t cpuTimes) {
	stat, _ := os.ReadFile("/proc/stat") // without it Sscanf fails
	var user, nice, system, idle, wait float64
	_, err := fmt.Sscanf(string(stat), "cpu %f %f %f %f %f", &user, &nice, &system, &idle, &wait)
	if err != nil {
		return t
	}

	const ticks = 100 // a second
	t.busy = (user + nice + system) / ticks
	t.all = t.busy + (idle+wait)/ticks
	t.own = familyCPU().Seconds()
	return t
}

// foreignSince returns the share of all cores that other processes have used since an earlier reading.
func (t cpuTimes) foreignSince(before cpuTimes) float64 {
	if t.all <= before.all {
		return 0
	}
	foreign := (t.busy - before.busy) - (t.own - before.own)
	return max(foreign, 0) / (t.all - before.all)
}

// machine gives servers a boot id that changes with each power cut, because some trust their page cache as long as the
// machine was not restarted. Only processes in this one's mount namespace see that id.
type machine struct {
	dir string // for drives
	id  string // path of the file that is mounted over kernelBootID
}

const kernelBootID = "/proc/sys/kernel/random/boot_id"

// newMachine mounts a file in dir over the kernel's boot id. The caller must be in a mount namespace of its own.
func newMachine(dir string) (*machine, error) {
	m := &machine{
		dir: dir,
		id:  filepath.Join(dir, "boot_id"),
	}
	if err := m.boot(); err != nil {
		return nil, err
	}
	if err := bindMount(m.id, kernelBootID); err != nil {
		return nil, fmt.Errorf("give the machine a boot id of its own: %w", err)
	}
	return m, nil
}

// boot gives the machine another boot id.
func (m *machine) boot() error {
	id, err := os.ReadFile("/proc/sys/kernel/random/uuid")
	if err != nil {
		return err
	}
	return os.WriteFile(m.id, id, 0o644)
}

func (m *machine) close() {
	_ = unmount(kernelBootID) // it ends with this process
	_ = os.Remove(m.id)
	_ = os.Remove(m.dir) // unless it holds something else
}

// play cuts the power of one system once, on a new drive.
func (m *machine) play(
	ctx context.Context,
	d *peer.Driver,
	c results.Cell,
	disk int64,
	seed uint64,
	load, patience time.Duration,
) (r peer.Remains, err error) {
	dir, err := os.MkdirTemp(m.dir, "drive-")
	if err != nil {
		return r, err
	}
	defer func() {
		_ = os.Remove(dir) // the drive has emptied it
	}()

	on, err := drive.New(dir, disk, seed)
	if err != nil {
		return r, err
	}
	defer func() {
		err = errors.Join(err, on.Close())
	}()

	return d.PowerCut(ctx, c, power{on, m}, load, patience)
}

// power implements [peer.Power].
type power struct {
	*drive.Drive
	m *machine
}

func (p power) Cut() error {
	_, err := p.Drive.Cut()
	return err
}

func (p power) Restore() error {
	return errors.Join(p.m.boot(), p.Drive.Restore())
}

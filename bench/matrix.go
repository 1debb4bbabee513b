package bench

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/host"
	"rmq/internal/vfs"
	"rmq/results"
)

// Plan is a whole run: a matrix of cells, measured in randomised complete blocks.
type Plan struct {
	Cells []results.Cell
	Base  Workload // everything but the cell
	Reps  int      // blocks
	// ScheduleReps is the number of blocks that measure cells with a fixed rate; 0: all. Full speed is in every block.
	ScheduleReps int

	OutDir  string // of the run; must not hold one yet
	DataDir string // for the stores; "" is OutDir/data
	Keep    bool   // leave the stores

	RunID, Label, Version string
	Command               []string
	Config                map[string]string // effective settings, for the manifest
	Notes                 []string

	// Drivers by name. Those that are an io.Closer are closed at the end of the run.
	Drivers map[string]Driver
	// Absent are cells that no driver can measure; Check moves them here.
	Absent []results.Absent
	// ServerWarmup is the length of an unmeasured load for servers that compile their code while they run; see
	// DriverAbilities.Cold.
	ServerWarmup time.Duration
	// Probe, Drift and Env measure and describe the machine; nil skips them.
	Probe func(ctx context.Context, dir string, progress func(step string, i, n int)) (results.Probe, error)
	Drift func(ctx context.Context, dir string) (results.ProbeRun, error)
	Env   func(ctx context.Context, dir string) results.Env
	// Progress receives the state of the run, from several goroutines. May be nil.
	Progress func(Progress)
	// Sleep waits on the caller's thread between due times. nil: nanosleep.
	Sleep func(time.Duration)
}

// UsageError is an error that the user can fix: one line, naming the fix.
type UsageError struct{ Err error }

func (e *UsageError) Error() string {
	return e.Err.Error()
}

func (e *UsageError) Unwrap() error { return e.Err }

func usagef(format string, args ...any) error {
	return &UsageError{fmt.Errorf(format, args...)}
}

// probeBytes estimates the size of the probe's scratch files.
const probeBytes = 2 << 30

// dataDir returns DataDir, or its default.
func (p *Plan) dataDir() string {
	if p.DataDir != "" {
		return p.DataDir
	}
	return filepath.Join(p.OutDir, "data")
}

// AutoBytes as Workload.MaxBytes allows as much as a fast log writes in the time, as far as the disk has room.
const AutoBytes = -1

const (
	fastestLog = 1500 << 20 // bytes a second
	leastLog   = 256 << 20  // bytes; AutoBytes never allows less
	keptFree   = 0.2        // of the disk: below 15 % a result counts as disturbed
)

// boundBytes turns AutoBytes into a number.
func (p *Plan) boundBytes() {
	if p.Base.MaxBytes != AutoBytes {
		return
	}

	loadTime := p.Base.Duration + p.Base.Warmup
	most := int64(loadTime.Seconds() * fastestLog)

	w := p.Base
	w.MaxBytes = leastLog
	have, frac := freeSpace(existing(p.dataDir()))
	have = max(0, have-p.keptBytes())
	for _, c := range p.Cells {
		w.Cell = c
		if c.Stores() && frac != nil {
			// Use only the space above the share that is kept free, but at least an eighth beside the segments: a
			// crowded disk merely disturbs a result, while a part that is cut short breaks it.
			room := float64(have) * (1 - keptFree/max(*frac, keptFree))
			room = max(room, float64(min(have, w.NeedBytes()+have/8)))

			// NeedBytes adds an eighth to each byte of log, on every node.
			spare := int64((room - float64(w.NeedBytes())) / 1.125)
			most = min(most, leastLog+spare/int64(w.Nodes()))
		}
	}
	p.Base.MaxBytes = max(most, leastLog)
}

// Check looks for problems that would stop the run, before anything is written. Errors are *UsageError.
func (p *Plan) Check() error {
	if err := p.leaveOut(); err != nil {
		return err
	}
	p.boundBytes()
	if p.Reps < 1 {
		return usagef("--reps=%d measures nothing: use 1 or more", p.Reps)
	}
	if p.ScheduleReps < 0 {
		return usagef("--schedule-reps=%d is out of range: use 1 or more, or 0 for all of --reps", p.ScheduleReps)
	}
	if len(p.Cells) == 0 {
		return usagef("the matrix is empty: give every factor a value")
	}

	// The parts run one after the other and remove their stores, so the run needs room for the largest one.
	need := int64(0)
	if p.Probe != nil {
		need = probeBytes
	}
	stores := false
	seen := map[string]bool{}
	for _, c := range p.Cells {
		w := p.Base
		w.Cell = c
		if err := w.Validate(); err != nil {
			return &UsageError{err}
		}
		if p.Drivers[c.Driver] == nil {
			known := slices.Sorted(maps.Keys(p.Drivers))
			return usagef("--driver=%s is unknown: use %s", c.Driver, strings.Join(known, ", "))
		}
		first := p.Cells[0].Driver
		mixed := (first == "embedded") != (c.Driver == "embedded")
		if mixed && c.Driver != "null" && first != "null" {
			return usagef("--driver=%s,%s: measure them apart, with and without a network never share a table",
				first, c.Driver)
		}
		if id := c.ID(); seen[id] {
			return usagef("the matrix holds %s twice: name every level once", id)
		}
		seen[c.ID()] = true
		if c.Stores() {
			stores = true
			need = max(need, w.NeedBytes())
		}
	}

	earlier := filepath.Join(p.OutDir, results.ManifestFile)
	if _, err := os.Stat(earlier); err == nil {
		return usagef("%s already holds a run: choose another --out or remove it", p.OutDir)
	}
	need += p.keptBytes()
	if !stores && p.Probe == nil {
		return nil
	}
	if err := holdsStore(p.dataDir()); err != nil {
		return err
	}

	// The directory may not exist yet: existing returns the one in which it will be created.
	have, _ := freeSpace(existing(p.dataDir()))
	if have < need {
		what := "--max-bytes"
		hasBacklog := func(c results.Cell) bool {
			return c.Extra[FactorBacklog] != ""
		}
		if slices.ContainsFunc(p.Cells, hasBacklog) {
			what = "--backlog"
		}
		return usagef("%s has %s free and the run needs %s: free some space, name another --dir or lower %s",
			existing(p.dataDir()),
			results.FormatBytes(float64(have)),
			results.FormatBytes(float64(need)),
			what)
	}
	return nil
}

// keptBytes returns the disk space of all servers that stay until the run ends.
func (p *Plan) keptBytes() (sum int64) {
	seen := map[string]bool{}
	for _, c := range p.Cells {
		if keeps := driverAbilities(p.Drivers[c.Driver]).Keeps; keeps != nil {
			server, bytes := keeps(c)
			if !seen[server] {
				sum += bytes
			}
			seen[server] = true
		}
	}
	return sum
}

// leaveOut moves the cells that their driver cannot measure to Absent. It is an error if none is left.
func (p *Plan) leaveOut() error {
	p.Cells = slices.DeleteFunc(slices.Clone(p.Cells), func(c results.Cell) bool {
		can := driverAbilities(p.Drivers[c.Driver]).Can
		if can == nil {
			return false
		}
		err := can(c)
		if err != nil {
			absent := results.Absent{Cell: c, Why: err.Error()}
			p.Absent = append(p.Absent, absent)
		}
		return err != nil
	})
	if len(p.Cells) == 0 && len(p.Absent) > 0 {
		return usagef("%s", p.Absent[0].Why)
	}
	return nil
}

// closeDrivers ends the servers that drivers have kept.
func (p *Plan) closeDrivers() error {
	var errs []error
	for _, d := range p.Drivers {
		if c, ok := d.(io.Closer); ok {
			errs = append(errs, c.Close())
		}
	}
	return errors.Join(errs...)
}

// existing returns dir or its nearest ancestor that exists.
func existing(dir string) string {
	for {
		if st, err := os.Stat(dir); err == nil && st.IsDir() {
			return dir
		}
		up := filepath.Dir(dir)
		if up == dir {
			return dir
		}
		dir = up
	}
}

// holdsStore refuses a data directory that is itself a store, naming the process that uses it.
func holdsStore(dir string) error {
	for _, name := range []string{"commitlog", "consumequeue", "rmq"} {
		st, err := os.Stat(filepath.Join(dir, name))
		if err != nil || !st.IsDir() {
			continue
		}

		lock := filepath.Join(dir, "lock")
		if _, err := os.Stat(lock); err == nil {
			l, err := vfs.OS.Lock(lock)
			if locked, ok := errors.AsType[*vfs.LockedError](err); ok {
				return usagef(
					"%s is a store in use by process %d: choose another --dir, each cell gets a fresh store in it",
					dir, locked.PID)
			} else if err == nil {
				_ = l.Close() // taken only as a test
			}
		}
		return usagef("%s already holds a store (%s): choose another --dir, each cell gets a fresh store in it",
			dir, name)
	}
	return nil
}

// makeDataDir creates the data directory and locks it against another run. undo takes both back.
func (p *Plan) makeDataDir() (undo func(), err error) {
	dir := p.dataDir()
	stay := existing(filepath.Clean(dir))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, usagef("--dir: %v: choose a directory that can be written", err)
	}

	name := filepath.Join(dir, lockFile)
	l, err := vfs.OS.Lock(name)
	var locked *vfs.LockedError
	switch {
	case errors.As(err, &locked):
		return nil, usagef("%s is in use by the benchmark of process %d: wait for it or choose another --dir",
			dir, locked.PID)
	case err != nil:
		return nil, usagef("--dir: %v: choose a directory that can be written", err)
	}

	return func() {
		_ = os.Remove(name) // still locked, so it is ours
		_ = l.Close()       // nothing was written through it

		// Remove the directories that were created above, as far as they are empty.
		d := filepath.Clean(dir)
		for d != stay && os.Remove(d) == nil {
			d = filepath.Dir(d)
		}
	}, nil
}

// lockFile is the file in the data directory that a run keeps locked.
const lockFile = ".rmqbench.lock"

// Run measures the plan and leaves its results in OutDir. When ctx ends, the results so far are kept
// and marked incomplete, and Run returns the store with the cause. It returns a *UsageError before
// anything is written.
func Run(ctx context.Context, p Plan) (_ *results.Store, err error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	p.defaults()
	m := p.manifest()

	// An unusable --dir must fail before anything is written. The default one is inside OutDir, so it has to wait
	// for Create.
	inside := p.DataDir == ""
	var undo func()
	if !inside {
		if undo, err = p.makeDataDir(); err != nil {
			return nil, err
		}
	}
	st, err := results.Create(p.OutDir, m)
	if err != nil {
		if undo != nil {
			undo()
		}
		return nil, &UsageError{err}
	}
	if inside {
		if undo, err = p.makeDataDir(); err != nil {
			return nil, err
		}
	}
	defer undo()

	r := &matrixRun{
		p:        &p,
		store:    st,
		manifest: m,
		began:    time.Now(),
		total:    p.estimate(),
	}
	err = errors.Join(r.all(ctx), p.closeDrivers())
	m.Ended = time.Now()
	switch {
	case err == nil:
		m.Complete = true
		m.Reason = ""
	case ctx.Err() != nil:
		m.Reason = "interrupted"
		err = context.Cause(ctx)
	default:
		m.Reason = err.Error()
	}
	return st, errors.Join(err, st.WriteManifest(m))
}

// defaults fills in the optional fields that the caller has left empty.
func (p *Plan) defaults() {
	if p.Base.Workers == 0 {
		p.Base.Workers = max(1, runtime.GOMAXPROCS(0)/2)
	}
	if p.Sleep == nil {
		p.Sleep = nanosleep
	}
	if p.Progress == nil {
		p.Progress = func(Progress) {}
	}
	if p.RunID == "" {
		started := time.Now().UTC().Format("20060102T150405Z")
		p.RunID = fmt.Sprintf("%s-%04x", started, rand.Uint32()&0xffff)
	}
}

// manifest describes the run at its start, and draws the order of the cells in each block.
func (p *Plan) manifest() *results.Manifest {
	m := &results.Manifest{
		RunID:    p.RunID,
		Label:    p.Label,
		Tool:     "rmqbench",
		Version:  p.Version,
		Command:  p.Command,
		Started:  time.Now(),
		Reason:   "running",
		Seed:     p.Base.Seed,
		Reps:     p.Reps,
		DurS:     p.Base.Duration.Seconds(),
		WarmupS:  p.Base.Warmup.Seconds(),
		MaxBytes: p.Base.MaxBytes,
		Cells:    p.Cells,
		Absent:   p.Absent,
		Config:   p.Config,
		Notes:    p.Notes,
	}

	rng := rand.New(rand.NewPCG(uint64(p.Base.Seed), 1))
	m.Order = drawnOrder(len(p.Cells), p.Reps, rng)
	// A cell with a fixed rate leaves the blocks after ScheduleReps.
	for block := range m.Order {
		m.Order[block] = slices.DeleteFunc(m.Order[block], func(i int) bool {
			return block >= p.blocks(p.Cells[i])
		})
	}

	m.NotControlled = []string{
		"other users of the host and of its disk",
		"write cache of the disk below the device",
		"CPU frequency and where the hypervisor runs our cores",
		"generator and engine share the cores",
	}
	return m
}

// blocks returns the number of blocks that measure a cell.
func (p *Plan) blocks(c results.Cell) int {
	rate, _ := ParseRate(c.Rate) // Check has validated it
	if p.ScheduleReps > 0 && !rate.Closed {
		return min(p.ScheduleReps, p.Reps)
	}
	return p.Reps
}

// drawnOrder returns the order in which each block measures n cells, drawn anew for every block. A paired test is
// exact only if chance decides which of two cells comes first: with any fixed order, a machine that changes in the
// same rhythm looks like a difference.
func drawnOrder(n, blocks int, rng *rand.Rand) [][]int {
	order := make([][]int, blocks)
	for b := range order {
		order[b] = rng.Perm(n)
	}
	return order
}

// partOverhead estimates the time that a part takes beside its load.
const partOverhead = 3 * time.Second

// estimate returns the expected length of the run, without the probe.
func (p *Plan) estimate() time.Duration {
	var d time.Duration
	for _, c := range p.Cells {
		rate, _ := ParseRate(c.Rate) // Check has validated it
		per := p.Base.Duration + p.Base.Warmup + p.Base.Settle + partOverhead
		blocks := time.Duration(p.blocks(c))
		if rate.Closed {
			d += per * blocks
		}
		if rate.Open {
			d += per * blocks
		}
	}
	return d
}

// matrixRun is a run in progress.
type matrixRun struct {
	p        *Plan
	store    *results.Store
	manifest *results.Manifest
	env      *results.Env
	probe    *results.Probe
	began    time.Time
	total    time.Duration      // estimated, without the probe
	step     int                // repetitions begun, for progress
	done     time.Duration      // the share of total that is done
	loadFrom time.Time          // start of the first part, moved forward by the time spent probing
	full     map[string]float64 // see fullSpeed; of the block that runs
}

// all measures every block, and probes the machine after the first cell and at the end.
func (r *matrixRun) all(ctx context.Context) error {
	p := r.p
	if p.Env != nil {
		e := p.Env(ctx, p.dataDir())
		e.Target = results.Target{Name: "rmq", Version: p.Version}
		r.env = &e
		if results.MemoryFS(e.Disk.FSType) {
			note := "not a disk: " + p.dataDir() + " is on " + e.Disk.FSType + ", memory"
			r.manifest.Notes = append(r.manifest.Notes, note)
			p.Progress(Progress{Phase: "warning", Detail: note})
		}
		err := errors.Join(r.store.WriteEnv(r.env), r.store.WriteManifest(r.manifest))
		if err != nil {
			return err
		}
	}

	r.loadFrom = time.Now()
	for block, order := range r.manifest.Order {
		r.full = map[string]float64{}
		for pos, i := range order {
			if r.manifest.IsAbsent(p.Cells[i]) {
				continue
			}
			if err := r.rep(ctx, p.Cells[i], block, pos); err != nil {
				var cannot *UnsupportedError
				if !errors.As(err, &cannot) || ctx.Err() != nil {
					return err
				}
				// An unsupported cell is skipped from now on. The run fails only when no cell is left.
				absent := results.Absent{Cell: p.Cells[i], Why: cannot.Why}
				r.manifest.Absent = append(r.manifest.Absent, absent)
				p.Progress(Progress{Phase: "warning", Detail: cannot.Why})
				if len(r.manifest.Absent) == len(p.Cells)+len(p.Absent) {
					return cannot
				}
			}

			// Probe after the first cell, so that the user has a result at once.
			firstCell := block == 0 && pos == 0
			if firstCell && p.Probe != nil {
				probe, err := r.takeProbe(ctx)
				if err != nil {
					return err
				}
				r.probe = &probe
				if err := r.store.WriteProbe(r.probe); err != nil {
					return err
				}
			}
		}
	}

	if r.probe != nil && p.Drift != nil {
		if err := r.probeAgain(ctx); err != nil {
			return err
		}
	}
	return r.judgeAgain()
}

// takeProbe measures the limits of the machine and reports its progress.
func (r *matrixRun) takeProbe(ctx context.Context) (results.Probe, error) {
	began := time.Now()
	progress := func(step string, i, n int) {
		r.p.Progress(Progress{
			Phase:   "probe",
			Detail:  fmt.Sprintf("%s (%d of %d)", step, i+1, n),
			Elapsed: time.Since(r.began),
		})
	}
	probe, err := r.p.Probe(ctx, r.p.dataDir(), progress)

	// The probe's time must not scale the estimate in eta.
	r.loadFrom = r.loadFrom.Add(time.Since(began))
	if err != nil {
		return probe, fmt.Errorf("probe: %w", err)
	}
	return probe, nil
}

// probeAgain measures how far the machine has drifted since the start. If the run exceeded a limit, it probes all
// limits again: something has disturbed the first probe.
func (r *matrixRun) probeAgain(ctx context.Context) error {
	r.p.Progress(Progress{Phase: "drift", Elapsed: time.Since(r.began)})
	run, err := r.store.Load()
	if err != nil {
		return err
	}
	exceeded := false
	for _, s := range run.Summarize().Cells {
		exceeded = exceeded || s.Unreliable
	}

	var end results.ProbeRun
	if exceeded {
		var again results.Probe
		again, err = r.takeProbe(ctx)
		end = again.Start
	} else {
		end, err = r.p.Drift(ctx, r.p.dataDir())
	}
	if err != nil {
		return fmt.Errorf("drift check: %w", err)
	}
	r.probe.End = &end
	return r.store.WriteProbe(r.probe)
}

// judgeAgain rewrites the results with their verdicts, now that all limits are known.
func (r *matrixRun) judgeAgain() error {
	run, err := r.store.Load()
	if err != nil {
		return err
	}
	for _, c := range run.Cells {
		for _, rep := range c.Reps {
			if err := r.store.WriteResult(rep); err != nil {
				return err
			}
		}
	}
	return nil
}

// rep measures one cell once. pos is the place of the cell in the order of its block.
func (r *matrixRun) rep(ctx context.Context, c results.Cell, block, pos int) error {
	p := r.p
	r.step++
	w := p.Base
	w.Cell = c
	rate, err := ParseRate(c.Rate)
	if err != nil {
		return err
	}

	rep := &results.Rep{
		RunID: p.RunID,
		Cell:  c,
		Block: block,
		Order: pos,
		Seed:  seedOf(p.Base.Seed, c.ID(), strconv.Itoa(block)),
	}
	var hists []results.Hist
	var rows []results.Row
	save := func(out *outcome) error {
		out.res.Judge(c, r.env, r.probe)
		hists = append(hists, out.hists...)
		rows = append(rows, out.rows...)
		return r.store.WriteRep(rep, hists, rows)
	}

	cold := driverAbilities(p.Drivers[c.Driver]).Cold
	if cold != nil && p.ServerWarmup > 0 && cold(c) {
		warm := w
		warm.Duration = p.ServerWarmup
		warm.unmeasured = true
		if _, err := r.part(ctx, warm, rep, results.PartClosed, 0, ""); err != nil {
			return err
		}
	}

	openRate := rate.PerS
	from := "given"
	if rate.Closed {
		out, err := r.part(ctx, w, rep, results.PartClosed, 0, "")
		if err != nil {
			return err
		}
		rep.Closed = out.res
		// Save now: an interrupted open loop must not cost the result of the closed one.
		if err := save(out); err != nil {
			return err
		}
		openRate = rate.Fraction * r.fullSpeed(c, out.res.Throughput.AckedPerS)
		from = fmt.Sprintf("%g%% of closed", 100*rate.Fraction)
	}

	if !rate.Open {
		return nil
	}
	if openRate < 1 {
		// Next to nothing was acknowledged. The result has the reason, and the next block tries again.
		return nil
	}
	out, err := r.part(ctx, w, rep, results.PartOpen, openRate, from)
	if err != nil {
		return err
	}
	rep.Open = out.res
	return save(out)
}

// fullSpeed returns the rate that the percentages of a setting refer to: the first that this block has measured.
// With a rate of its own for each point, 70 % could be less load than 50 %.
func (r *matrixRun) fullSpeed(c results.Cell, measured float64) float64 {
	c.Rate = ""
	id := c.ID()
	if r.full[id] < 1 {
		r.full[id] = measured
	}
	return r.full[id]
}

// part measures one part in a fresh directory. rate is that of an open loop, and from describes its origin.
func (r *matrixRun) part(
	ctx context.Context,
	w Workload,
	rep *results.Rep,
	part results.Part,
	rate float64,
	from string,
) (_ *outcome, err error) {
	p := r.p
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}

	id := rep.Cell.ID()
	name := fmt.Sprintf("%s-%s-%d-%s", p.RunID, id, rep.Block, part)
	dir := filepath.Join(p.dataDir(), name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if !p.Keep {
		defer func() {
			err = errors.Join(err, host.RemoveAll(dir))
			runtime.GC() // the next part must not pay for this one's garbage
		}()
	}

	target := &results.Target{}
	asked, _ := ParseRate(w.Cell.Rate) // Check has validated it
	began := time.Now()
	runID := seedOf(0, p.RunID, id, strconv.Itoa(rep.Block), string(part), strconv.FormatBool(w.unmeasured))
	openFollows := part == results.PartClosed && asked.Open
	run := &partRun{
		wl:     &w,
		part:   part,
		rate:   rate,
		from:   from,
		driver: p.Drivers[rep.Cell.Driver],
		dir:    dir,
		sleep:  p.Sleep,
		target: target,
		again:  w.unmeasured || openFollows,
		runID:  uint64(runID),
		seed:   uint64(seedOf(rep.Seed, string(part))),
		report: func(s Progress) {
			s.Step = r.step
			s.Steps = len(p.Cells) * p.Reps
			s.Block = rep.Block
			s.Cell = id
			s.ETA = r.eta(time.Since(began))
			p.Progress(s)
		},
	}
	out, err := run.do(ctx)

	// If the driver has Can, any failure becomes a row with its reason, and the run goes on.
	choosy := driverAbilities(run.driver).Can != nil
	if choosy && err != nil && !errors.As(err, new(*UnsupportedError)) {
		why := strings.ReplaceAll(err.Error(), "\n", "; ")
		err = &UnsupportedError{fmt.Sprintf("%s: %s", rep.Cell.Driver, why)}
	}
	if err != nil {
		return nil, fmt.Errorf("cell %s, block %d, %s loop: %w", id, rep.Block, part, err)
	}
	r.done += w.Duration + w.Warmup + w.Settle + partOverhead

	// The environment keeps the first configuration that a target reports, less the settings that vary by cell.
	if r.env != nil && len(target.Config) > 0 && r.env.Target.Config == nil {
		r.env.Target.Config = target.Config
		levels := map[string]func(results.Cell) string{
			"flushDiskType": func(c results.Cell) string { return c.Flush },
			"write":         func(c results.Cell) string { return c.Write },
		}
		for name, level := range levels {
			differs := func(c results.Cell) bool {
				return level(c) != level(p.Cells[0])
			}
			if slices.ContainsFunc(p.Cells, differs) {
				r.env.Target.Config[name] = "per cell"
			}
		}
		if err := r.store.WriteEnv(r.env); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// eta returns the time left: the estimate, scaled by how long the parts so far really took. inPart is the time spent in
// the current part.
func (r *matrixRun) eta(inPart time.Duration) time.Duration {
	left := r.total - r.done - inPart
	if r.done > 0 {
		spent := time.Since(r.loadFrom) - inPart
		scaled := float64(r.total-r.done) * float64(spent) / float64(r.done)
		left = time.Duration(scaled) - inPart
	}
	return max(0, left)
}

// seedOf mixes a seed with names, the same way everywhere and always.
func seedOf(seed int64, names ...string) int64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, strconv.FormatInt(seed, 10)) // writing to a hash never fails
	for _, n := range names {
		_, _ = io.WriteString(h, "\x00"+n)
	}
	return int64(h.Sum64() >> 1)
}

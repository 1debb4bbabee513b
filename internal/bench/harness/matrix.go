package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// Plan is a whole run: a matrix of cells, measured in randomised complete blocks.
type Plan struct {
	Cells []results.Cell
	Base  Workload // everything but the cell
	Reps  int      // blocks
	// ScheduleReps is the number of blocks that measure cells with a fixed rate; 0: all. Full speed is in every block.
	ScheduleReps int
	// Budget, unless it is 0, has the sides of each question take turns, and adds blocks until all are decided or this
	// time is spent. Reps is then the least number of blocks. Searches and the warm-up of servers do not count.
	// A slow target is measured for longer than Base says, unless Pinned has "duration" and "warmup".
	Budget time.Duration
	// MaxRounds, unless it is 0, ends a question that a Budget has not decided in so many rounds.
	MaxRounds int
	// Turns has the sides take turns also without a Budget.
	Turns bool
	// Curves adds the latency at further loads to a matrix, for cells with the default rate; see SessionAbilities.Next.
	Curves bool
	// Floors repeats each load on the driver "null-server", or "null" for a log in this process.
	Floors bool

	OutDir  string // of the run; must not hold one yet
	DataDir string // for the stores; "" is OutDir/data
	Keep    bool   // leave the stores
	// Resume goes on with the run in OutDir, if there is one. It must be of the same plan, but may have fewer Reps.
	Resume bool

	RunID, Label, Version string
	Tool                  string // "": rmqbench
	Command               []string
	Config                map[string]string // effective settings, for the manifest
	Notes                 []string

	// Drivers by name. Those that are an io.Closer are closed at the end of the run.
	Drivers map[string]Driver
	// Files has the paths of the inputs of which the run keeps copies, by their names in the manifest.
	Files map[string]string
	// Absent are cells that no driver can measure; Check moves them here.
	Absent []results.Absent
	// ServerWarmup is the length of an unmeasured load for servers that compile their code while they run; see
	// DriverAbilities.Cold. It also bounds the wait for their compilers; see DriverAbilities.Compiles.
	ServerWarmup time.Duration
	// Search is the measured time of each try in the search for the best setting of a cell; 0: drivers keep their
	// defaults. See DriverAbilities.Settings and Referee. The search leaves the factors in Pinned as the cells have them.
	Search time.Duration
	Pinned []string
	// SettingsDir keeps the outcomes of searches between runs; "": nothing does. SearchAgain replaces them.
	SettingsDir string
	SearchAgain bool
	// Elsewhere measures the parts on other machines; nil: the Drivers measure them in this process.
	Elsewhere Elsewhere
	// Probe, Drift and Env measure and describe the machine; nil skips them.
	Probe func(ctx context.Context, dir string, progress func(step string, i, n int)) (results.Probe, error)
	Drift func(ctx context.Context, dir string) (results.ProbeRun, error)
	Env   func(ctx context.Context, dir string) results.Env
	// Drive makes a drive of that size with its files in dir, for a part with a power cut. seed decides what the cut takes.
	Drive func(dir string, bytes int64, seed uint64) (_ Power, remove func() error, _ error)
	// Progress receives the state of the run, from several goroutines. May be nil.
	Progress func(Progress)
	// Sleep waits on the caller's thread between due times. nil: nanosleep.
	Sleep func(time.Duration)

	adjust func(*results.Result) // lets tests replace what the machine has counted; may be nil
}

// Elsewhere is a set of machines that measure.
type Elsewhere interface {
	// Measure measures a part, as [Task.Run] does.
	Measure(ctx context.Context, t Task, progress func(Progress)) (*Outcome, error)
	// Machines describes them, with their probes once those are taken.
	Machines() []results.Machine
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

// Run measures the plan and leaves its results in OutDir. When ctx ends, the results so far are kept
// and marked incomplete, and Run returns the store with the cause. It returns a *UsageError before
// anything is written.
func Run(ctx context.Context, p Plan) (_ *results.Store, err error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	p.defaults()
	earlier, err := p.resumed(ctx)
	if err != nil {
		return nil, err
	}
	m := p.manifest()
	create := results.Create
	if earlier != nil {
		order := m.Order // that of fewer rounds is a prefix of it
		m = earlier.Manifest
		if !p.adds(m) {
			return results.Open(p.OutDir)
		}
		m.Complete = false
		m.BudgetS = p.Budget.Seconds()
		if p.Budget == 0 {
			m.Reps = p.Reps
			m.Order = order
		}
		m.Config = p.Config
		m.Command = p.Command
		m.Resumed = append(m.Resumed, time.Now())
		m.Reason = "running"
		create = func(dir string, _ *results.Manifest) (*results.Store, error) { return results.Open(dir) }
	}

	// An unusable --dir must fail before anything is written. The default one is inside OutDir, so it has to wait
	// for Create.
	inside := p.DataDir == ""
	var undo func()
	if !inside {
		if undo, err = p.makeDataDirs(); err != nil {
			return nil, err
		}
	}
	st, err := create(p.OutDir, m)
	if err != nil {
		if undo != nil {
			undo()
		}
		return nil, &UsageError{err}
	}
	if inside {
		if undo, err = p.makeDataDirs(); err != nil {
			return nil, err
		}
	}
	defer undo()
	if err := st.KeepInputs(m, p.Files); err != nil {
		return nil, err
	}

	r := &matrixRun{
		p:        &p,
		store:    st,
		manifest: m,
		earlier:  earlier,
		kills:    map[string]*results.Verify{},
		paces:    map[string]*pace{},
		lives:    map[string]*life{},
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
	return st, errors.Join(err, st.WriteManifest(m), writeVerdicts(st))
}

func writeVerdicts(st *results.Store) error {
	run, err := st.Load()
	if err != nil {
		return err
	}
	return st.WriteVerdicts(run)
}

// defaults fills in the optional fields that the caller has left empty.
func (p *Plan) defaults() {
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
		Tool:     cmp.Or(p.Tool, "rmqbench"),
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
		Inputs:   p.inputs(),
		Notes:    p.Notes,

		WorkloadVersion: results.WorkloadVersion,
	}

	if p.Budget > 0 {
		m.BudgetS = p.Budget.Seconds()
		m.Reps = 0
	}
	rng := rand.New(rand.NewPCG(uint64(p.Base.Seed), 1))
	m.Order = drawnOrder(len(p.Cells), m.Reps, rng)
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
	}
	if p.Elsewhere == nil {
		m.NotControlled = append(m.NotControlled, "generator and engine share the cores")
	} else {
		m.Machines = p.Elsewhere.Machines()
	}
	return m
}

// blocks returns the number of blocks that measure a cell.
func (p *Plan) blocks(c results.Cell) int {
	if p.ScheduleReps > 0 && c.FixedRate() {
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

// queueOverhead estimates the time in which a node creates a queue, and an audit reads it.
const queueOverhead = 150 * time.Microsecond

// workload returns the load of one cell.
func (p *Plan) workload(c results.Cell) Workload {
	w := p.Base
	w.Cell = c
	w.SegmentBytes = cmp.Or(c.Bytes(factor.OfKey(factor.SegmentKey).Name), w.SegmentBytes)
	w.scratch = !p.Keep
	w.everyQueue = p.inTurns() && WarmsQueues(c) && w.reusable()
	rate, _ := w.rate() // Validate reports the error
	return w.at(rate.PerS)
}

// Cost estimates the time of a plan that has passed Check, without its probe, and bounds its disk space in each directory.
func (p *Plan) Cost() (d time.Duration, bytes int64) {
	bytes, _ = p.needBytes()
	bytes = max(bytes, p.bytesInTurns())
	for _, c := range p.Cells {
		can := driverAbilities(p.Drivers[c.Driver])
		if can.Cold != nil && can.Cold(c) {
			d += 2 * p.ServerWarmup
		}
		if tries := len(candidates(can, c, p.Pinned)); p.Search > 0 && tries > 1 {
			d += time.Duration(tries*len(contenders)) * (p.Search + partOverhead)
		}
		if w := p.workload(c); p.Keep && c.Stores() {
			bytes += w.NeedBytes() * int64(2*p.blocks(c))
		}
	}
	return d + p.estimate(), bytes
}

// estimate returns the expected length of the run, without the probe.
func (p *Plan) estimate() time.Duration {
	var d time.Duration
	for _, c := range p.Cells {
		d += p.estimateRep(c) * time.Duration(p.blocks(c))
		if p.workload(c).everyQueue {
			d += queueOverhead * time.Duration(c.Topics*c.Queues*c.Mode().Nodes)
		}
	}
	return d
}

// estimateRep returns the expected length of one repetition of a cell.
func (p *Plan) estimateRep(c results.Cell) time.Duration {
	w := p.workload(c)
	per := w.partTime()
	if rate, _ := w.rate(); rate.Closed && rate.Open && !p.onlyTrial(c) { // Check has validated it
		return 2*per + w.searchTime()
	}
	return per
}

// matrixRun is a run in progress.
type matrixRun struct {
	kills map[string]*results.Verify // see afterKill; by cell
	paces map[string]*pace           // by cell
	lives map[string]*life           // by cell

	unfloored []*job // measured since the last floors

	preparing, probing time.Duration // spent so far

	mu sync.Mutex // guards env and done while sides take turns

	p        *Plan
	store    *results.Store
	manifest *results.Manifest
	earlier  *results.Run // what a resumed run had measured; nil for a new one
	env      *results.Env
	probe    *results.Probe
	began    time.Time
	total    time.Duration      // estimated, without the probe
	step     int                // repetitions begun, for progress
	trials   int                // of searches, so far
	done     time.Duration      // the share of total that is done
	loadFrom time.Time          // start of the first part, moved forward by the time spent probing
	full     map[string]float64 // see fullSpeed; of the block that runs
}

// all measures every block, and probes the machine after the first cell and at the end.
func (r *matrixRun) all(ctx context.Context) error {
	p := r.p
	if err := r.takeOver(); err != nil {
		return err
	}
	if p.Env != nil && r.env == nil {
		e := p.Env(ctx, p.dataDir())
		e.Target = results.Target{Name: "rmq", Version: p.Version}
		r.env = &e
		r.noteMemory(p.dataDir(), e.Disk)
		r.describeDirs(ctx)
		err := errors.Join(r.store.WriteEnv(r.env), r.store.WriteManifest(r.manifest))
		if err != nil {
			return err
		}
	}

	r.loadFrom = time.Now()
	rounds := r.fixedRounds
	if p.Budget > 0 {
		rounds = r.untilDecided
	}
	err := rounds(ctx)
	if err := cmp.Or(err, r.endLives(ctx, everyLife)); err != nil {
		return err
	}

	if r.probe != nil && p.Drift != nil {
		if err := r.probeAgain(ctx); err != nil {
			return err
		}
	}
	return r.judgeAgain()
}

// fixedRounds measures the blocks of the manifest, as far as a resumed run lacks them.
func (r *matrixRun) fixedRounds(ctx context.Context) error {
	for block := range r.manifest.Order {
		if err := r.round(ctx, block, nil); err != nil {
			return err
		}
	}
	return nil
}

// probeOnce measures the limits of the machine. It follows the first measurement, so that the user has a result at once.
func (r *matrixRun) probeOnce(ctx context.Context) error {
	p := r.p
	if r.probe != nil || p.Probe == nil {
		return nil
	}
	probe, err := r.takeProbe(ctx, p.dataDir())
	if err == nil {
		err = r.probeDirs(ctx)
	}
	if err != nil {
		return err
	}
	r.probe = &probe
	if p.Elsewhere != nil {
		r.manifest.Machines = p.Elsewhere.Machines()
	}
	return r.store.WriteProbe(r.probe)
}

// takeProbe measures the limits of the machine and reports its progress.
func (r *matrixRun) takeProbe(ctx context.Context, dir string) (results.Probe, error) {
	began := time.Now()
	progress := func(step string, i, n int) {
		r.p.Progress(Progress{
			Phase:  "probe",
			Detail: fmt.Sprintf("%s (%d of %d)", step, i+1, n),
		})
	}
	probe, err := r.p.Probe(ctx, dir, progress)

	// The probe's time must not scale the estimate in eta.
	r.loadFrom = r.loadFrom.Add(time.Since(began))
	r.probing += time.Since(began)
	if err != nil {
		return probe, fmt.Errorf("probe: %w", err)
	}
	return probe, nil
}

// probeAgain measures how far the machine has drifted since the start. If the run exceeded a limit, it probes all
// limits again: something has disturbed the first probe.
func (r *matrixRun) probeAgain(ctx context.Context) error {
	r.p.Progress(Progress{Phase: "drift"})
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
		again, err = r.takeProbe(ctx, r.p.dataDir())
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

// repDir begins the names of the directories of a repetition.
func (r *matrixRun) repDir(rep *results.Rep) string {
	return fmt.Sprintf("%s-%s-%d-", r.p.RunID, rep.Cell.ID(), rep.Block)
}

// inDir calls f with a fresh directory for one part of a repetition.
func (r *matrixRun) inDir(rep *results.Rep, part string, f func(dir string) error) (err error) {
	p := r.p
	dir := filepath.Join(p.dirOf(rep.Cell), r.repDir(rep)+part)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	err = f(dir)
	if !p.Keep {
		err = errors.Join(err, removeStore(dir))
	}
	return err
}

const phaseCleanUp = "clean-up"

func removeStore(dir string) error {
	defer runtime.GC() // the next part must not pay for this one's garbage
	return host.RemoveAll(dir)
}

// inLife is inDir for a part that may continue a life.
func (r *matrixRun) inLife(rep *results.Rep, part string, t *Task, f func(dir string) error) error {
	l := t.life
	if l == nil {
		return r.inDir(rep, part, f)
	}
	if l.session == nil {
		l.dir = filepath.Join(r.p.dirOf(rep.Cell), r.repDir(rep)+part)
		l.runID = t.RunID
		if err := os.MkdirAll(l.dir, 0o755); err != nil {
			return err
		}
	}
	t.RunID = l.runID
	if most := l.side.w.MaxBytes; most > 0 {
		t.Workload.MaxBytes = min(t.Workload.MaxBytes, most-l.written)
	}
	err := f(l.dir)
	if l.session == nil {
		err = errors.Join(err, removeStore(l.dir))
	}
	return err
}

// progress returns the function that reports the progress of a part which begins now.
func (r *matrixRun) progress(rep *results.Rep) func(Progress) {
	began := time.Now()
	steps := 0
	for _, block := range r.manifest.Order {
		steps += len(block)
	}
	return func(s Progress) {
		s.Step = r.step
		s.Block = rep.Block
		s.Cell = rep.Cell.ID()
		if !r.p.inTurns() {
			s.Steps = steps
			s.ETA = r.eta(time.Since(began))
		}
		r.p.Progress(s)
	}
}

// part gives a task its ids and measures it.
func (r *matrixRun) part(ctx context.Context, rep *results.Rep, t Task) (out *Outcome, err error) {
	p := r.p
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}

	w := &t.Workload
	id := rep.Cell.ID()
	name := string(t.Part)
	if t.attempt != 0 {
		name += strconv.Itoa(t.attempt)
	}
	report := r.progress(rep)
	aside := t.Trial || w.unmeasured || w.killed || t.RateFrom == phaseCurve || t.RateFrom == phaseFloor
	if aside {
		r.trials++
		name = "try" + strconv.Itoa(r.trials)
		w.Cell = w.Cell.WithoutFault()
	}
	if w.unmeasured {
		report = whileWarming(report)
	} else if t.Trial {
		report = whileSearching(report, t, rep.Cell)
	} else if aside && !w.killed {
		report = whileIn(t.RateFrom, report)
	}
	// A run that was killed may have left its topics on a shared server.
	attempt := int64(len(r.manifest.Resumed))
	t.RunID = uint64(seedOf(attempt, p.RunID, id, strconv.Itoa(rep.Block), name, strconv.FormatBool(w.unmeasured)))
	t.Seed = uint64(seedOf(rep.Seed, string(t.Part)))
	driver := p.Drivers[w.Cell.Driver]
	if w.killed {
		driver = driver.(killable).Killed()
		report = whileKilling(report)
	}
	if p.Elsewhere != nil {
		out, err = p.Elsewhere.Measure(ctx, t, report)
	} else {
		err = r.inLife(rep, name, &t, func(dir string) (err error) {
			out, err = p.runTask(ctx, t, driver, dir, Hooks{Progress: report, Sleep: p.Sleep})
			return err
		})
	}

	// If the driver has Can, any failure becomes a row with its reason, and the run goes on.
	choosy := driverAbilities(driver).Can != nil && p.Elsewhere == nil
	if choosy && err != nil && !errors.As(err, new(*UnsupportedError)) {
		err = &UnsupportedError{fmt.Sprintf("%s: %s", rep.Cell.Driver, oneLine(err))}
	}
	if failed, ok := errors.AsType[*TargetError](err); ok && failed.atStart && w.Cell.Networked() && len(p.Cells) > 1 &&
		!errors.As(err, new(*UnsupportedError)) && !errors.As(err, new(*UsageError)) && w.Cell.Extra["target"] == "" {
		err = &failedStart{UnsupportedError{fmt.Sprintf("cell %s did not start: %s", id, oneLine(err))}}
	}
	if err != nil {
		return nil, fmt.Errorf("cell %s, round %d, %s loop: %w", id, rep.Block+1, t.Part, err)
	}
	out.addObjective(rep.Cell)
	if p.adjust != nil && out.Result != nil {
		p.adjust(out.Result)
	}
	if aside {
		return out, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done += w.partTime()

	// The environment keeps the first configuration that a target reports, less the settings that vary by cell.
	if r.env != nil && len(out.Config) > 0 && r.env.Target.Config == nil {
		r.env.Target.Config = out.Config
		for _, name := range (&results.Run{Manifest: r.manifest}).VaryingFactors() {
			for _, key := range []string{name, factor.Named(name).Key} {
				if _, ok := out.Config[key]; ok {
					out.Config[key] = "per cell"
				}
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

package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/bench"
	"rmq/bench/driver/wire"
	"rmq/internal/factor"
	"rmq/internal/run"
	"rmq/replication/modes"
	"rmq/results"
)

// Client sends messages to the node that takes them.
type Client interface {
	// Send takes one message. done is called exactly once, from any goroutine, with nil if the message was
	// acknowledged. The client owns body until then. Send does not wait for answers.
	Send(topic string, queue int32, body []byte, done func(error))
	// Close ends the client; messages in flight complete with an error.
	Close() error
}

// Options define the trials and the cluster that they run on.
type Options struct {
	Events  []string // of [results.FailoverEvents]
	Trials  int      // of kills
	Others  int      // of every other event
	Flush   string   // async, sync
	Repl    string   // none, async, sync, raft, sync-failover
	Topics  int
	Queues  int
	Size    int   // of a body
	Log     int64 // bytes of log before the first trial
	MaxLog  int64 // bytes of log at which the cluster is replaced by a new one
	Rate    bench.Rate
	RateAs  string        // Rate as the user wrote it
	After   time.Duration // how long to observe after an event, at least
	Freeze  time.Duration
	Sick    time.Duration // length of the faults of a sick leader; 0: DefaultSick
	Delay   time.Duration // of a slow replica, each way
	Timeout time.Duration // after which a message that is not acknowledged has failed
	Tail    bool          // consumers follow all queues
	Seed    int64

	Write        string            // "": pwrite
	Extra        map[string]string // as in [results.Cell]; only the factors that are broker keys take effect
	SegmentBytes int64
	Driver       wire.Driver
	FaultsDir    string // programs whose links can be cut and whose disks can be slowed; "": none

	OutDir, DataDir string
	Keep            bool
	Label, Version  string
	Command         []string
	Env             *results.Env
	Target          string // NameServer of an external cluster on this machine; "": the run starts brokers of ours
	Cluster         string // of Target; may be empty unless it has several
	Disposable      bool   // the load may fill the disks of Target
	JavaClient      string // command of the unmodified Java client; "": left out
	Progress        func(line string)

	// Start, if set, starts the cluster under test instead of brokers of ours.
	Start func(ctx context.Context, dir string, links bool) (Target, error)
}

const (
	beforeEvent = time.Second
	steadyFor   = 1200 * time.Millisecond // of load without trouble before an event
	paceLag     = 150 * time.Millisecond  // a message that waits longer is trouble
	paceWait    = 30 * time.Second        // for a steady load; doubled for the Java client, which polls routes that often
	patience    = 60 * time.Second
	longestWait = 30 * time.Second // for the first ack after an event
	sideRate    = 1000             // messages a second of every client but the first, at most a tenth of all
	window      = 8192             // messages in flight of the first client
	calibration = 4 * time.Second
	inFlight    = 1024 // while calibrating
)

// Names of the clients. probe tries all nodes, client is our Go client with its hints, namesrv queries only the
// NameServer, and java is the unmodified Java client.
const (
	clientProbe   = "probe"
	clientProduct = "client"
	clientRoute   = "namesrv"
	clientJava    = "java"
)

// say reports one line of progress.
func (o *Options) say(format string, args ...any) {
	if o.Progress != nil {
		o.Progress(fmt.Sprintf(format, args...))
	}
}

// Check looks for problems that would stop the run, before anything is written. Errors are *[bench.UsageError].
func (o *Options) Check() error {
	bad := func(format string, args ...any) error {
		return &bench.UsageError{Err: fmt.Errorf(format, args...)}
	}
	known := results.FailoverEvents()
	for _, e := range o.Events {
		if !slices.Contains(known, e) {
			return bad("--events=%s is unknown: use some of %v", e, known)
		}
	}

	switch {
	case len(o.Events) == 0:
		return bad("--events is empty: use some of %v", known)
	case !slices.Contains(bench.Repls, o.Repl):
		return bad("--repl=%s is unknown: use one of %v", o.Repl, bench.Repls)
	case !slices.Contains(bench.Flushes, o.Flush):
		return bad("--flush=%s is unknown: use async or sync", o.Flush)
	case o.Write != "" && !slices.Contains(bench.Writes, o.Write):
		return bad("--write=%s is unknown: use one of %v", o.Write, bench.Writes)
	case o.Target != "" && (!factor.Named("write").IsDefault(o.Write) || len(factor.Keys(o.Extra)) > 0):
		return bad("--target has its own configuration: leave out --write, --read, --sync-delay and --set")
	case o.Trials < 1:
		return bad("--trials=%d is out of range: use 1 or more, or leave kill out of --events", o.Trials)
	case o.Others < 0:
		return bad("--other-trials=%d is out of range: use 0 or more", o.Others)
	case o.Topics < 1 || o.Topics > bench.MaxTopics:
		return bad("--topics=%d is out of range: use 1 to %d", o.Topics, bench.MaxTopics)
	case o.Queues < 1 || o.Queues > bench.MaxQueues:
		return bad("--queues=%d is out of range: use 1 to %d", o.Queues, bench.MaxQueues)
	case o.Size < bench.HeaderBytes || o.Size > 1<<20:
		return bad("--size=%d is out of range: use %d to %d bytes", o.Size, bench.HeaderBytes, 1<<20)
	case o.MaxLog < 2*o.Log:
		return bad("--max-log is below twice --log: the cluster would be full at once")
	case o.JavaClient != "" && len(strings.Fields(o.JavaClient)) == 0:
		return bad("--java-client names no program: use its command, words separated by blanks")
	case !o.Rate.Open:
		return bad("--rate=%s is no load: use a share of the maximum such as 50%%, or messages a second", o.RateAs)
	}

	earlier := filepath.Join(o.OutDir, results.FailoverFile)
	if _, err := os.Stat(earlier); err == nil {
		return bad("%s already holds a run: choose another --out or remove it", o.OutDir)
	}
	return o.checkEvents()
}

// checkEvents returns an error if none of the events is possible.
func (o *Options) checkEvents() error {
	var whys []string
	for _, e := range o.Events {
		why := o.cannot(e)
		if why == "" {
			return nil
		}
		whys = append(whys, e+": "+why)
	}
	err := fmt.Errorf("--repl=%s with --events=%s leaves nothing to measure: %s",
		o.Repl, strings.Join(o.Events, ","), strings.Join(whys, "; "))
	return &bench.UsageError{Err: err}
}

// failoverRun is a run in progress.
type failoverRun struct {
	o    *Options
	f    *results.Failover
	rng  *rand.Rand
	stop context.CancelCauseFunc // ends the run
	made int                     // clusters started so far
}

// procedure returns notes on how the run handles a node that has ended, as far as the figures depend on it.
func (o *Options) procedure() []string {
	switch {
	case o.Target != "":
		return []string{
			"the running cluster at " + o.Target + ": a node is started again when its trial is over; " +
				"the queues are not read back, so losses are not counted",
		}
	case !modes.Named(o.Repl).Replicated():
		return []string{"one node: it is started again as soon as its process has ended"}
	case modes.Named(o.Repl).Elects:
		return nil
	case modes.Named(o.Repl).TakesOver:
		return []string{"each trial begins with both nodes paired; a node that continues alone acknowledges with one copy " +
			"until the other is back; a partition also cuts the master off from the name server, which is the witness"}
	}

	notes := []string{
		"master-slave has no election: `mqadmin promote` promotes the slave as soon as the master's process has ended, " +
			"and the start of that command is in the times; a hand-over is the same with the master alive",
	}
	if modes.Named(o.Repl).WaitsForSlave() {
		notes = append(notes, "dual write acknowledges nothing with one copy: "+
			"the node that has ended is started again right after the promotion, "+
			"and its start and catch-up are in the times")
	}
	return notes
}

// Run measures every event and returns the run. It also writes the run to disk, complete or not.
func Run(ctx context.Context, o Options) (*results.Failover, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	if o.DataDir == "" {
		o.DataDir = filepath.Join(o.OutDir, "data")
	}
	o.Sick = cmp.Or(o.Sick, DefaultSick)
	spaceNote := ""
	// Only brokers that are started here write to this disk.
	if o.Start == nil && o.Target == "" {
		var err error
		if spaceNote, err = o.fitDisk(); err != nil {
			return nil, err
		}
	}

	rng := rand.New(rand.NewPCG(uint64(o.Seed), 6))
	r := &failoverRun{o: &o, rng: rng}
	fsType := ""
	if o.Env != nil {
		fsType = o.Env.Disk.FSType
	}
	cell := results.Cell{Driver: factor.Wire, Flush: o.Flush, Repl: o.Repl}
	class, note := results.DurabilityClass(cell, fsType, o.Target != "")
	started := time.Now().UTC().Format("20060102T150405Z")
	r.f = &results.Failover{
		RunID:     fmt.Sprintf("%s-%04x", started, rand.Uint32()&0xffff),
		Label:     o.Label,
		Tool:      "rmqbench failover",
		Version:   o.Version,
		Command:   o.Command,
		Started:   time.Now(),
		Reason:    "running",
		Seed:      o.Seed,
		Flush:     o.Flush,
		Repl:      o.Repl,
		Class:     class,
		Topics:    o.Topics,
		Queues:    o.Queues,
		SizeBytes: o.Size,
		Write:     o.Write,
		Extra:     o.Extra,
		LogBytes:  o.Log,
		Rate:      o.RateAs,
		FreezeS:   o.Freeze.Seconds(),
		DelayMS:   o.Delay.Seconds() * 1e3,
	}
	if o.Tail {
		r.f.Consumers = 1
	}
	sick := slices.DeleteFunc(slices.Clone(o.Events), func(e string) bool {
		return !results.SickEvent(e) || o.cannot(e) != ""
	})
	if len(sick) > 0 {
		r.f.SickS = o.Sick.Seconds()
	}
	notes := slices.Concat([]string{note, spaceNote}, o.procedure(), sickNotes(sick))
	r.f.Notes = slices.DeleteFunc(notes, func(n string) bool {
		return n == ""
	})

	// DataDir may be the user's, with other files in it. Each cluster removes its own directory, and no more.
	_, missing := os.Stat(o.DataDir)
	if err := os.MkdirAll(o.DataDir, 0o755); err != nil {
		return nil, &bench.UsageError{Err: err}
	}
	if missing != nil {
		defer func() {
			_ = os.Remove(o.DataDir)
		}() // fails while it has stores that are kept
	}
	if o.Env != nil {
		if err := results.WriteFailoverEnv(o.OutDir, o.Env); err != nil {
			return nil, err
		}
	}

	ctx, r.stop = context.WithCancelCause(ctx)
	defer r.stop(nil)
	err := r.all(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
		err = errors.Join(cause, err)
	}
	r.f.Ended = time.Now()
	r.f.Complete = err == nil
	r.f.Reason = ""
	if err != nil {
		r.f.Reason = err.Error()
	}
	return r.f, errors.Join(err, results.WriteFailover(o.OutDir, r.f))
}

// skip records and reports a part of the run that is left out.
func (r *failoverRun) skip(what, why string) {
	r.f.Skipped = append(r.f.Skipped, results.FailoverSkip{What: what, Reason: why})
	r.o.say("SKIPPED: %s: %s", what, why)
}

// all runs the trials of all events. Those that need a rig get clusters of their own.
func (r *failoverRun) all(ctx context.Context) error {
	type job struct {
		event string
		n     int
	}
	jobs := map[rig][]job{}
	for _, e := range r.o.Events {
		if why := r.o.cannot(e); why != "" {
			r.skip("event "+e, why)
			continue
		}
		needs := rigOf(e)
		for n := range r.o.trialsOf(e) {
			jobs[needs] = append(jobs[needs], job{e, n + 1})
		}
	}
	if r.o.JavaClient == "" {
		r.skip("client "+clientJava, "no command of one was given (--java-client); `make bench-failover` builds one")
	}

	for _, with := range []rig{noRig, linkRig, diskRig} {
		part := jobs[with]
		// Events of all kinds take turns, so that any drift affects them all alike.
		r.rng.Shuffle(len(part), func(i, j int) {
			part[i], part[j] = part[j], part[i]
		})
		for len(part) > 0 {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			e, err := r.begin(ctx, with)
			if err != nil {
				return err
			}
			// The next trial reuses the cluster unless its log has reached MaxLog.
			for more := true; more; more = len(part) > 0 && e.t.Log(ctx) < r.o.MaxLog {
				j := part[0]
				part = part[1:]
				if err := e.trial(ctx, j.event, j.n); err != nil {
					err = fmt.Errorf("%s %d: %w", j.event, j.n, err)
					return errors.Join(err, e.end(context.WithoutCancel(ctx)))
				}
			}
			if err := e.end(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// trial causes one event and records its effects. n numbers the trials of that event, from 1.
func (e *clusterRun) trial(ctx context.Context, event string, n int) error {
	o := e.r.o
	offPace, err := e.steady(ctx)
	if err != nil {
		return err
	}
	from, _, err := e.t.Leader(ctx)
	if err != nil {
		return err
	}
	logBytes := e.t.Log(ctx)
	termBefore, err := e.term(ctx, event)
	if err != nil {
		return err
	}

	// Wait a random time, so that no event is in step with a timer of the cluster.
	jitter := time.Duration(e.r.rng.Int64N(int64(200 * time.Millisecond)))
	run.Sleep(ctx, jitter, nil)

	// Discard the failures and silences from before the event.
	e.takeFailures()
	if e.tail != nil {
		e.tail.takeGap(e.clock())
	}

	o.say("%s %d of %d: %s leads", event, n, o.trialsOf(event), from)
	wall, err := e.t.Strike(ctx, event)
	if err != nil {
		return err
	}
	at := int64(wall.Sub(e.began))

	after := e.observe(ctx, event, at)

	t := &results.FailoverTrial{
		Event:    event,
		N:        n,
		At:       wall,
		From:     from,
		AfterS:   after.Seconds(),
		LogBytes: logBytes,
	}
	if e.tail != nil {
		t.ConsumerMS = results.Ptr(float64(e.tail.takeGap(e.clock())) / 1e6)
	}

	if termBefore != nil {
		term, err := e.term(ctx, event)
		if err != nil {
			return err
		}
		t.Elections = results.Ptr(*term - *termBefore)
	}

	healing := time.Now()
	if err := e.t.Heal(ctx); err != nil {
		return fmt.Errorf("heal: %w", err)
	}
	t.HealS = time.Since(healing).Seconds()
	if t.To, _, err = e.t.Leader(ctx); err != nil {
		return err
	}
	if err := e.recordRoles(t); err != nil {
		return err
	}

	ended := at + int64(after)
	e.await(ctx, func(s *stream) bool { return s.Answered(ended-int64(longestWait+patience), ended) })
	e.book(t, at, after)
	if offPace != "" {
		t.Void = offPace
	}
	e.trials = append(e.trials, t)
	e.r.f.Trials = append(e.r.f.Trials, t)
	first := t.Clients[0]
	o.say("%s %d: next ack after %s, window %s%s, silence of consumers %s, in sync again %.1f s later%s",
		event, n,
		msText(first.NextAckMS), msText(first.WindowMS), sickText(t), msText(t.ConsumerMS),
		t.HealS, voidText(t.Void))
	return errors.Join(ctx.Err(), results.WriteFailover(o.OutDir, e.r.f))
}

// observe waits for the end of a trial whose event began at at, and returns its length.
func (e *clusterRun) observe(ctx context.Context, event string, at int64) time.Duration {
	o := e.r.o
	if results.SickEvent(event) {
		// The length is fixed, because the sick node may be elected again after sends have resumed.
		run.Sleep(ctx, o.Sick, nil)
		return o.Sick
	}

	after := o.After
	if event == results.FailFreeze {
		after += o.Freeze
	}
	// If the first client is still not served by then, observe until o.After past its first ack, or give up at
	// longestWait.
	run.Sleep(ctx, after, nil)
	waited := after
	for ctx.Err() == nil && waited < longestWait && !e.streams[0].Served(at) {
		run.Sleep(ctx, 20*time.Millisecond, nil)
		after = waited + o.After
		if e.streams[0].Served(at) {
			run.Sleep(ctx, o.After, nil)
		}
		waited = time.Duration(e.clock() - at)
	}
	return max(after, time.Duration(e.clock()-at).Truncate(results.FailoverBin))
}

// recordRoles records when the nodes noticed the event of a trial, and when one led again. A slow replica changes no
// roles. Under a sick leader the next ack need not wait for a new one, so its time has no such stages.
func (e *clusterRun) recordRoles(t *results.FailoverTrial) error {
	reporter, ok := e.t.(roleReporter)
	if !ok || t.Event == results.FailSlow || results.SickEvent(t.Event) {
		return nil
	}
	r, err := reporter.Roles(t.At)
	if err != nil {
		return err
	}

	// since returns the milliseconds since the event, or nil if the moment did not come within the trial.
	since := func(at time.Time) *float64 {
		d := at.Sub(t.At)
		if !at.IsZero() && d <= time.Duration(t.AfterS*1e9) {
			return results.Ptr(max(0, d.Seconds()*1e3))
		}
		return nil
	}
	t.NoticedMS = since(r.noticed)
	t.LedMS = since(r.led)
	return nil
}

// msText formats milliseconds; nil means that the moment never came.
func msText(v *float64) string {
	if v == nil {
		return "never"
	}
	return fmt.Sprintf("%.1f ms", *v)
}

// voidText returns the end of a trial's progress line: why the trial is void, or nothing.
func voidText(why string) string {
	if why == "" {
		return ""
	}
	return ": VOID, " + why
}

// trialsOf returns the number of trials of an event.
func (o *Options) trialsOf(event string) int {
	if event == results.FailKill {
		return o.Trials
	}
	return o.Others
}

// await returns when every stream has its answers, or the time for those is up.
func (e *clusterRun) await(ctx context.Context, answered func(*stream) bool) {
	end := e.clock() + int64(e.r.o.Timeout+2*time.Second)
	for _, s := range e.streams {
		for ctx.Err() == nil && e.clock() < end && !answered(s) {
			run.Sleep(ctx, 20*time.Millisecond, nil)
		}
	}
}

// book adds each client's figures to a trial, and marks the trial void if the log or the load was too small.
func (e *clusterRun) book(t *results.FailoverTrial, at int64, after time.Duration) {
	late := int64(0)
	for i, s := range e.streams {
		samples := s.Samples(at, after)
		own := results.FailoverLate(samples)
		if i == 0 {
			late = own
			t.LateMS = float64(late) / 1e6
		}
		c := results.AnalyseFailover(s.Name, samples, after, max(late, own))
		c.Failure = s.TakeFailure()
		if results.SickEvent(t.Event) {
			c.Latency = results.AnalyseFailoverLatency(samples, after, max(late, own))
		}
		t.Clients = append(t.Clients, c)
	}

	switch {
	case t.LogBytes < e.r.o.Log:
		t.Void = fmt.Sprintf("%d bytes of log are fewer than %d", t.LogBytes, e.r.o.Log)
	case t.Clients[0].BeforePerS < e.streams[0].Rate/2:
		t.Void = fmt.Sprintf("only %.0f of %.0f messages a second were acknowledged before",
			t.Clients[0].BeforePerS, e.streams[0].Rate)
	}
}

// steady waits until all clients keep their pace: any backlog is drained and almost no message waits. If that takes
// too long it returns the reason, else "".
func (e *clusterRun) steady(ctx context.Context) (bad string, err error) {
	began := time.Now()
	wait := paceWait
	if e.r.o.JavaClient != "" {
		wait *= 2
	}
	said := false
	for {
		if bad, err = e.watchPace(ctx); bad == "" || err != nil {
			return bad, err
		}
		if time.Since(began) > wait {
			bad = fmt.Sprintf("the pace was not met again within %v", wait) + bad
			e.r.o.say("%s", bad)
			return bad, nil
		}
		if !said {
			e.r.o.say("waiting for the pace%s", bad)
			said = true
		}
	}
}

// watchPace watches the clients for steadyFor and describes the first that falls behind, "" if none does. It returns
// early as soon as a message has waited too long.
func (e *clusterRun) watchPace(ctx context.Context) (bad string, err error) {
	began := time.Now()
	before := make([]int64, len(e.streams))
	for i, s := range e.streams {
		_, before[i] = s.Lag(e.clock())
	}

	for {
		run.Sleep(ctx, 50*time.Millisecond, nil)
		if ctx.Err() != nil {
			return "", context.Cause(ctx)
		}
		watched := time.Since(began)
		for i, s := range e.streams {
			lag, acks := s.Lag(e.clock())
			if lag > paceLag {
				return fmt.Sprintf(": a message of %s has waited for %v", s.Name, lag.Round(time.Millisecond)), nil
			}
			got := float64(acks - before[i])
			want := 0.9 * s.Rate * watched.Seconds()
			if watched >= steadyFor && got < want {
				return fmt.Sprintf(": %s has %.0f acknowledgements in %v, fewer than %.0f",
					s.Name, got, watched.Round(time.Millisecond), want), nil
			}
		}
		if watched >= steadyFor {
			return "", nil
		}
	}
}

// takeFailures discards the errors that the streams have seen so far.
func (e *clusterRun) takeFailures() {
	for _, s := range e.streams {
		s.TakeFailure()
	}
}

// rateOf returns the load of the run: the fixed rate, or a share of most, the cluster's highest rate.
func (r *failoverRun) rateOf(most float64) float64 {
	if !r.o.Rate.Closed {
		return r.o.Rate.PerS
	}
	return math.Max(100, r.o.Rate.Fraction*most)
}

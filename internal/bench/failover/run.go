package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/bench/driver/wire"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/ledger"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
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
	Rate    harness.Rate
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

const patience = 60 * time.Second

// say reports one line of progress.
func (o *Options) say(format string, args ...any) {
	if o.Progress != nil {
		o.Progress(fmt.Sprintf(format, args...))
	}
}

// Check looks for problems that would stop the run, before anything is written. Errors are *[harness.UsageError].
func (o *Options) Check() error {
	bad := func(format string, args ...any) error {
		return &harness.UsageError{Err: fmt.Errorf(format, args...)}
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
	case !slices.Contains(harness.Repls, o.Repl):
		return bad("--repl=%s is unknown: use one of %v", o.Repl, harness.Repls)
	case !slices.Contains(harness.Flushes, o.Flush):
		return bad("--flush=%s is unknown: use async or sync", o.Flush)
	case o.Write != "" && !slices.Contains(harness.Writes, o.Write):
		return bad("--write=%s is unknown: use one of %v", o.Write, harness.Writes)
	case o.Target != "" && (!factor.Named("write").IsDefault(o.Write) || len(factor.Keys(o.Extra)) > 0):
		return bad("--target has its own configuration: leave out --write, --read, --sync-delay and --set")
	case o.Trials < 1:
		return bad("--trials=%d is out of range: use 1 or more, or leave kill out of --events", o.Trials)
	case o.Others < 0:
		return bad("--other-trials=%d is out of range: use 0 or more", o.Others)
	case o.Topics < 1 || o.Topics > harness.MaxTopics:
		return bad("--topics=%d is out of range: use 1 to %d", o.Topics, harness.MaxTopics)
	case o.Queues < 1 || o.Queues > harness.MaxQueues:
		return bad("--queues=%d is out of range: use 1 to %d", o.Queues, harness.MaxQueues)
	case o.Size < ledger.HeaderBytes || o.Size > 1<<20:
		return bad("--size=%d is out of range: use %d to %d bytes", o.Size, ledger.HeaderBytes, 1<<20)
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
	return &harness.UsageError{Err: err}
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
		return nil, &harness.UsageError{Err: err}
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

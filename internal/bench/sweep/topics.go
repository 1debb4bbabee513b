package sweep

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

	"rmq/internal/base/host"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/results"
)

var topicsSweep = &Sweep{
	Name:  "topics",
	Short: "Measure throughput and memory from one topic to a million",
	Long: "Measure throughput, p99 latency, memory and the restart after kill -9 from one topic to a million, " +
		"for rmq and for the other brokers that make peers has installed. " +
		"Each point is a new single server under rmqbench run " + topicsLoad + ", with its best settings; RabbitMQ has quorum queues. " +
		"--reps rounds compare the most lite topics with one topic; every other point is one run.",
	Rows: systemIDs(),
	Defaults: Options{
		Out:          "results/topics",
		Budget:       11 * time.Minute,
		Reps:         6,
		Duration:     2 * time.Second,
		Most:         slices.Max(decades),
		Seed:         1,
		ServerWarmup: 30 * time.Second,
		Patience:     45 * time.Second,
	},
	RunFlags: true,
	points:   topicPoints,
	tables:   topicTables,
}

const (
	topicsLoad = "--queues=1 --producers=4 --window=64 --rate=max --every-topic --kill"
	warmup     = time.Second
	// StoppedFile in the directory of a point has the reason why the sweep ended the run.
	StoppedFile = "stopped.txt"
	// patientSteps bounds a run in multiples of the patience: three steps that rmqbench bounds, and reading back.
	patientSteps = 4
	// searchLimit is what a run of another broker gets on top of that and its warm-up, for its search and its referee.
	searchLimit = 3 * time.Minute
)

// system is one line of the curve.
type system struct {
	id, name string
	driver   string
	flags    []string // more of rmqbench run
	lite     bool
	colour   int
	most     int    // the most topics that its documentation advises; 0: no bound
	advice   string // shown for more topics than that
}

var (
	oursLite     = &system{id: "lite", name: "rmq, lite topics", driver: "wire", lite: true}
	oursOrdinary = &system{id: "ordinary", name: "rmq, ordinary topics", driver: "wire"}

	systems = []*system{
		oursLite,
		oursOrdinary,
		{id: "nats-subjects", name: "NATS, subjects of one stream", driver: "nats", lite: true, colour: 2},
		{id: "nats", name: "NATS, a stream each", driver: "nats", colour: 2},
		{
			id:     "kafka",
			name:   "Kafka",
			driver: "kafka",
			colour: 1,
			most:   50_000,
			advice: "its documentation expects a broker to crash at 50,000 partitions, " +
				"with the kernel's default of mapped areas",
		},
		{id: "rocketmq", name: "RocketMQ, ordinary topics", driver: "rocketmq", colour: 4},
		{
			id:     "rabbitmq",
			name:   "RabbitMQ, quorum queues",
			flags:  []string{"--search=0s"}, // it would choose streams, which the driver cannot read back after a kill
			driver: "rabbitmq",
			colour: 3,
			most:   5_000,
			advice: "its documentation advises another design above about 5,000 quorum queues",
		},
	}

	decades = []int{1, 10, 100, 1_000, 10_000, 100_000, 1_000_000}
	// coarseFirst is the order of the decades for other systems: if time runs out, their lines still show how far
	// they get.
	coarseFirst = []int{1, 1_000, 10_000, 100_000, 1_000_000, 100, 10}
)

// Decades returns the numbers of topics that the sweep measures.
func Decades() []int { return slices.Clone(decades) }

func (s *system) ours() bool { return s.driver == "wire" }

// OfRival reports whether the directory of a point, such as kafka-1000-0, is that of another broker.
func OfRival(point string) bool {
	return slices.ContainsFunc(systems, func(s *system) bool { return !s.ours() && strings.HasPrefix(point, s.id+"-") })
}

func systemIDs() (ids []string) {
	for _, s := range systems {
		ids = append(ids, s.id)
	}
	return ids
}

// topicRun is one run of a system with a number of topics.
type topicRun struct {
	system *system
	topics int
	round  int
}

func (r topicRun) String() string { return fmt.Sprintf("%s-%d-%d", r.system.id, r.topics, r.round) }

// paired returns the runs that share a round. The last one is compared with the others.
func paired(o *Options, round int) []topicRun {
	return []topicRun{
		{oursOrdinary, 1, round},
		{oursLite, 1, round},
		{oursLite, o.Most, round},
	}
}

// topicPoints lists the points in the order of their measurement: the rounds, the lines of rmq, those of the others.
func topicPoints(o *Options) (points []point) {
	var runs []topicRun
	random := rand.New(rand.NewPCG(o.Seed, 1))
	for round := range o.Reps {
		// With a fixed order, a machine that changes in the same rhythm would look like a difference.
		some := paired(o, round)
		for _, i := range random.Perm(len(some)) {
			runs = append(runs, some[i])
		}
	}
	for _, s := range []*system{oursLite, oursOrdinary} {
		for _, topics := range decades {
			runs = append(runs, topicRun{s, topics, 0})
		}
	}
	for _, topics := range coarseFirst {
		for _, s := range systems {
			if !s.ours() {
				runs = append(runs, topicRun{s, topics, 0})
			}
		}
	}

	for _, r := range runs {
		if r.topics > o.Most || len(o.Topics) > 0 && !slices.Contains(o.Topics, r.topics) {
			continue
		}
		points = append(points, point{
			name:     r.String(),
			row:      r.system.id,
			optional: !r.system.ours(),
			done: func() bool {
				end, _ := r.system.end(o)
				return end > 0 && r.topics >= end || r.read(o) != nil
			},
			measure: func(ctx context.Context, dir string) error {
				return r.measure(ctx, o, dir)
			},
		})
	}
	return points
}

// end returns the smallest number of topics that a system cannot handle, and why; 0 if none is known.
func (s *system) end(o *Options) (topics int, why string) {
	for _, topics := range decades {
		if s.most > 0 && topics > s.most {
			return topics, "not tried: " + s.advice
		}
		if got := (topicRun{s, topics, 0}).read(o); got != nil && got.stopped != "" {
			return topics, got.stopped
		}
	}
	return 0, ""
}

// measure runs rmqbench. A system that fails is a result, not an error. An error means that nothing was measured, or
// that rmq failed the read-back.
func (r topicRun) measure(ctx context.Context, o *Options, dir string) error {
	warm := min(warmup, o.Duration)
	kind := "ordinary"
	if r.system.lite {
		kind = harness.TopicsLite
	}
	limit := patientSteps*o.Patience + warm + o.Duration
	if !r.system.ours() {
		limit += harness.LongestWarmup(o.ServerWarmup) + searchLimit
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	args := []string{
		"run",
		"--driver=" + r.system.driver,
		fmt.Sprint("--topics=", r.topics),
		"--topic-kind=" + kind,
		fmt.Sprint("--seed=", r.round+1),
		fmt.Sprint("--duration=", o.Duration),
		fmt.Sprint("--warmup=", warm),
		fmt.Sprint("--patience=", o.Patience),
		fmt.Sprint("--server-warmup=", o.ServerWarmup),
		"--out=" + dir,
		"--reps=1",
		"--settle=200ms",
		"--segment=64MiB",
		"--no-probe",
	}
	failed := Child(limited, o.Program, slices.Concat(args, o.RunFlags, r.system.flags, strings.Fields(topicsLoad))...)

	// A run that was killed leaves its stores behind.
	if err := host.RemoveAll(filepath.Join(dir, "data")); err != nil || ctx.Err() != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	if failed != nil && limited.Err() != nil {
		why := fmt.Appendf(nil, "the run, with reading back, did not end within %v\n", limit)
		return os.WriteFile(filepath.Join(dir, StoppedFile), why, 0o644)
	}
	if got := r.read(o); got == nil || r.system.ours() && corruption(got.result) != "" {
		return cmp.Or(failed, errors.New("the run has no result"))
	}
	return nil
}

// outcome is the result of a run, or the reason why it has none.
type outcome struct {
	result  *results.Result
	run     *results.Run // of one cell
	stopped string
}

// read loads the outcome of a run. It returns nil if the run was not measured to its end.
func (r topicRun) read(o *Options) *outcome {
	dir := filepath.Join(o.Out, r.String())
	if why, err := os.ReadFile(filepath.Join(dir, StoppedFile)); err == nil {
		return &outcome{stopped: strings.TrimSpace(string(why))}
	}
	run, err := results.ReadRun(dir)
	if err != nil {
		return nil
	}

	switch m := run.Manifest; {
	case m.Reason == "interrupted" || m.Reason == "running":
		return nil
	case len(m.Absent) > 0:
		why := strings.TrimPrefix(m.Absent[0].Why, r.system.driver)
		return &outcome{stopped: strings.TrimLeft(why, ": ")}
	case !m.Complete:
		_, why, _ := strings.Cut(m.Reason, " loop: ") // without the name of the cell
		return &outcome{stopped: cmp.Or(why, m.Reason)}
	case len(run.Cells) == 0 || len(run.Cells[0].Reps) == 0 || run.Cells[0].Reps[0].Closed == nil:
		return nil
	}

	result := run.Cells[0].Reps[0].Closed
	if result.Counts.Acked == 0 {
		return &outcome{stopped: "it acknowledged nothing while it was measured"}
	}
	return &outcome{result: result, run: run}
}

// corruption describes the faults that reading back has found, "" if there are none. r may be nil.
func corruption(r *results.Result) string {
	if r == nil || r.Verify == nil || r.Verify.OK() {
		return ""
	}
	return r.Verify.Said()
}

package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// PhaseSearch is reported while the settings of a cell are tried. Progress.Detail names the setting, or the referee.
const PhaseSearch = "search"

// contenders has, for each further round of a search, the share of the best score that a setting needs to take part.
// A wrong choice only hurts a system with several good settings, so those are measured most often.
var contenders = []float64{0.5, 0.7, 0.7}

// refereeTurns bounds the turns of a referee and rmqbench. A single low figure on a noisy machine is no objection.
const refereeTurns = 3

// trialTopics bounds the topics of a try and of a server's warm-up. Each makes topics of its own, and a thousand take
// some systems half a minute.
const trialTopics = 100

// trial returns the load of a try or of a server's warm-up.
func trial(w Workload, d time.Duration) Workload {
	w.Duration = d
	w.Kill = false
	w.Cell.Topics = min(w.Cell.Topics, trialTopics)
	return w
}

// trialTask returns the first part of a cell as a trial.
func trialTask(w Workload, d time.Duration) Task {
	t := Task{Workload: trial(w, d), Part: results.PartClosed, Again: true, Trial: true}
	if rate, _ := w.rate(); !rate.Closed { // Check has validated it
		t.Part = results.PartOpen
		t.RatePerS = rate.PerS
	}
	return t
}

// Referee is the benchmark tool of a system's own makers.
type Referee struct {
	Tool string
	// Measure has the tool send the load of c for its warm-up and then for d, and returns the throughput during d. It ends
	// early after maxBytes of bodies, unless that is 0.
	Measure func(ctx context.Context, c Config, d time.Duration, maxBytes int64) (perS float64, err error)
}

// Pipelined reports whether the connections of a cell have several messages in flight, which a client could send together.
func Pipelined(c results.Cell) bool {
	return c.Window > 1 || c.FixedRate() || c.Extra[factor.Replay] != ""
}

// setting returns the extra factors with which a cell is measured. The first repetition searches for them.
func (r *matrixRun) setting(ctx context.Context, w Workload, rep *results.Rep) (map[string]string, error) {
	if found := r.manifest.SearchOf(rep.Cell); found != nil || r.p.Search <= 0 {
		return found.Setting(), nil
	}
	can := driverAbilities(r.p.Drivers[rep.Cell.Driver])
	s := &search{run: r, rep: rep, Search: results.Search{Cell: rep.Cell.ID()}}
	s.Tries = candidates(can, rep.Cell, r.p.Pinned)
	w.Warmup = min(w.Warmup, r.p.Search) // the replicas of a new topic take a second to begin
	w.Cell = rep.Cell.With(map[string]string{FactorBacklog: "", FactorCache: ""})
	s.task = trialTask(w, r.p.Search)

	began := time.Now()
	if !s.recall() && len(s.Tries) > 1 {
		if err := s.choose(ctx); err != nil {
			return nil, err
		}
	}
	// The figure of a tool from another run cannot be a side in this one. With a budget, the rounds measure it.
	if s.Referee != nil && (s.Referee.Why != "" || s.Referee.Objection() != "" && r.p.Budget == 0) {
		s.Referee = nil
	}
	refereed := can.Referee != nil && !w.outline().Sized() && rep.Cell.Fault() == "" // the tools send one size, to a warm server
	if s.Referee == nil && refereed && s.task.Part == results.PartClosed && r.p.Elsewhere == nil && !Steady(rep.Cell) {
		// The tools only produce, so rmqbench leaves its consumers out too, and the modest producer.
		producers := &s.task.Workload.Cell
		*producers = producers.With(map[string]string{FactorGroups: "", results.FactorNeighbour: ""})
		producers.Consumers = 0
		if referee := can.Referee(producers.With(s.Setting())); referee != nil {
			if err := s.consult(ctx, referee); err != nil {
				return nil, err
			}
		}
	}
	r.loadFrom = r.loadFrom.Add(time.Since(began)) // later blocks take no time for it
	if len(s.Tries) == 1 && s.Referee == nil {
		return nil, nil
	}
	s.keep()
	r.manifest.Searches = append(r.manifest.Searches, &s.Search)
	return s.Setting(), r.store.WriteManifest(r.manifest)
}

// candidates returns the defaults of a driver and the settings that it declares, without the pinned factors.
func candidates(can DriverAbilities, c results.Cell, pinned []string) []results.Try {
	tries := []results.Try{{}}
	if can.Settings == nil {
		return tries
	}
	for _, setting := range can.Settings(c) {
		setting = maps.Clone(setting)
		maps.DeleteFunc(setting, func(factor, _ string) bool { return slices.Contains(pinned, factor) })
		if !slices.ContainsFunc(tries, func(t results.Try) bool { return maps.Equal(t.Setting, setting) }) {
			tries = append(tries, results.Try{Setting: setting})
		}
	}
	return tries
}

// search is the search for one cell, while it runs.
type search struct {
	results.Search
	run  *matrixRun
	rep  *results.Rep
	task Task
}

// measure measures one setting briefly.
func (s *search) measure(ctx context.Context, setting map[string]string) (*results.Result, error) {
	t := s.task
	t.Workload.Cell = t.Workload.Cell.With(setting)
	out, err := s.run.part(ctx, s.rep, t)
	if err != nil {
		return nil, err
	}
	s.run.judge(t.Workload.Cell, out.Result)
	return out.Result, nil
}

// choose tries every setting, and then those near the best in further rounds. If none works, the defaults win: the
// measurement then shows what is wrong.
func (s *search) choose(ctx context.Context) error {
	for i := range s.Tries {
		if err := s.try(ctx, &s.Tries[i]); err != nil {
			return err
		}
	}
	for round, share := range contenders {
		near := s.near(share)
		if len(near) < 2 {
			break
		}
		if round%2 == 0 {
			slices.Reverse(near) // a machine that drifts must not favour one end
		}
		for _, t := range near {
			if err := s.try(ctx, t); err != nil {
				return err
			}
		}
	}
	s.Won = s.best()
	return nil
}

// near returns the tries that reach a share of the best score.
func (s *search) near(share float64) (near []*results.Try) {
	best := score(s.Tries[s.best()])
	for i, t := range s.Tries {
		cold := i == 0 && len(t.PerS) == 1 // the first try meets code that a JVM has yet to compile
		if score(t) > 0 && (cold || score(t) >= share*best) {
			near = append(near, &s.Tries[i])
		}
	}
	return near
}

// try adds one measurement to t.
func (s *search) try(ctx context.Context, t *results.Try) error {
	r, err := s.measure(ctx, t.Setting)
	if err == nil && r.RatePerS() == 0 {
		// A try is short. One stall, such as a consumer that starts late, must not rule out the best setting.
		r, err = s.measure(ctx, t.Setting)
	}
	if cannot, ok := errors.AsType[*UnsupportedError](err); ok && ctx.Err() == nil {
		t.Why = cannot.Why
		return nil
	}
	if err != nil {
		return err
	}

	t.PerS = append(t.PerS, r.RatePerS())
	if r.Part == results.PartOpen {
		// Both are reported, so a setting must not buy one with the other.
		t.P99US = append(t.P99US, max(r.Latency.Response.P99, cmp.Or(r.Latency.EndToEnd, &r.Latency.Response).P99))
	}
	// At full speed consumers that fall behind have lowered the rate already.
	if r.Grade == results.GradeBroken || r.Grade == results.GradeNotSustained && r.Part == results.PartOpen {
		t.Why = gradeText(r)
	}
	return nil
}

// gradeText returns the grade of a result, with the checks that break it.
func gradeText(r *results.Result) string {
	text := string(r.Grade)
	for _, g := range r.FailedGates() {
		if g.Breaks {
			text += fmt.Sprintf(": %s %s", g.Title(), cmp.Or(g.Note, g.Value))
		}
	}
	return text
}

// score rates a try: by its latency at a fixed rate, else by its throughput. More is better, and 0 cannot win.
func score(t results.Try) float64 {
	switch {
	case t.Why != "" || len(t.PerS) == 0:
		return 0
	case len(t.P99US) > 0:
		return 1 / max(t.MedianP99US(), 1)
	}
	return t.MedianPerS()
}

func (s *search) best() (best int) {
	for i, t := range s.Tries {
		if score(t) > score(s.Tries[best]) {
			best = i
		}
	}
	return best
}

// consult has the referee and rmqbench load the server in turns, until rmqbench has got enough or the turns are over.
func (s *search) consult(ctx context.Context, referee *Referee) error {
	verdict := &results.Referee{Tool: referee.Tool}
	s.Referee = verdict
	w := s.task.Workload
	w.Cell = w.Cell.With(s.Setting())
	for turn := 0; turn == 0 || turn < refereeTurns && verdict.Objection() != ""; turn++ {
		perS, err := s.run.runTool(ctx, s.rep, referee, w)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		var ours *results.Result
		if err == nil {
			ours, err = s.measure(ctx, s.Setting())
		}
		if err != nil {
			verdict.Why = strings.ReplaceAll(err.Error(), "\n", "; ")
			return context.Cause(ctx)
		}
		verdict.ToolPerS = append(verdict.ToolPerS, perS)
		verdict.OursPerS = append(verdict.OursPerS, ours.RatePerS())
	}
	return nil
}

// runTool returns the throughput that a referee gets with the load w.
func (r *matrixRun) runTool(ctx context.Context, rep *results.Rep, referee *Referee, w Workload) (perS float64, err error) {
	r.progress(rep)(Progress{Part: results.PartClosed, Phase: PhaseSearch, Detail: referee.Tool})
	err = r.inDir(rep, "referee", func(dir string) (err error) {
		topic := fmt.Sprintf("Referee%016X", rand.Uint64())
		c := Config{Cell: w.Cell, Dir: dir, Topics: []string{topic}, Workers: 1, Again: true}
		perS, err = referee.Measure(ctx, c, w.Duration, w.MaxBytes)
		return err
	})
	return perS, err
}

// toolRound measures the referee of a side, if that has got more than rmqbench and so is one more side.
func (r *matrixRun) toolRound(ctx context.Context, s *side) error {
	tool := r.manifest.ToolOf(s.rep.Cell)
	can := driverAbilities(r.p.Drivers[s.rep.Cell.Driver])
	if tool == nil || r.manifest.IsAbsent(s.rep.Cell) || can.Referee == nil {
		return nil
	}
	referee := can.Referee(s.w.Cell)
	if referee == nil {
		return nil
	}
	perS, err := r.runTool(ctx, s.rep, referee, r.lengthened(s))
	if err != nil {
		tool.Why = strings.ReplaceAll(err.Error(), "\n", "; ")
		r.p.Progress(Progress{Phase: "warning", Detail: tool.Tool + ": " + tool.Why})
		return context.Cause(ctx)
	}
	if tool.ByRound == nil {
		tool.ByRound = map[int]float64{}
	}
	tool.Why = ""
	tool.ByRound[s.rep.Block] = perS
	return nil
}

// whileSearching makes all progress of a try that of the search, so that its figure is not taken for a result.
func whileSearching(report func(Progress), t Task, cell results.Cell) func(Progress) {
	var levels []string
	if t.RateFrom == results.FactorObjective {
		levels = []string{results.FormatRate(t.RatePerS)}
		if o := t.Workload.outline(); o.Recorded() {
			levels[0] = "speed " + results.FormatSig3(t.RatePerS/o.PerS) + "x"
		}
	}
	for _, f := range t.Workload.Cell.Factors() {
		if f.Level != cell.Level(f.Name) {
			levels = append(levels, f.Name+"="+f.Level)
		}
	}
	return func(s Progress) {
		s.Phase = PhaseSearch
		s.Detail = cmp.Or(strings.Join(levels, ", "), "defaults")
		report(s)
	}
}

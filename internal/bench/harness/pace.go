package harness

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"rmq/internal/bench/harness/turns"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

const (
	// A turn begins and ends with nothing in flight, and a window counts whole batches. Both errors are about one
	// latency, so each lasts this many. With fewer than half of them it is measured again.
	turnLatencies = 20

	// The measurement of a slow target grows up to these.
	longestDuration = 10 * time.Second
	longestWarmup   = 2 * time.Second

	// leakedCores is the CPU use of a waiting side from which on turns are falsified: its background work slows its
	// partners down as much as itself.
	leakedCores = 0.2
	// heartbeatCores comes on top for a group of three nodes or more, which takes it without any work.
	heartbeatCores = 0.1
	// maxFalsified is the number of rounds in a row with falsified turns after which a cell is always measured alone.
	maxFalsified = 2
	// leastShare is the least log, in bytes, with which a side shares a disk.
	leastShare = 64 << 20
)

// pace has the findings of earlier rounds about a cell.
type pace struct {
	latency   time.Duration // median service time of its last measurement
	compiled  bool          // no JVM was compiling in it
	falsified int           // rounds in a row; see maxFalsified

	speeds    []float64 // the throughputs of its closed parts
	equalPerS float64   // see equalLoad; 0 until it is chosen
	curve     []float64 // the loads of its curve, likewise
}

func (r *matrixRun) pace(s *side) *pace { return r.paceOf(s.rep.Cell) }

func (r *matrixRun) paceOf(c results.Cell) *pace {
	id := c.ID()
	if r.paces[id] == nil {
		r.paces[id] = &pace{}
	}
	return r.paces[id]
}

// guessLatency takes the latency at full speed from the search of a side that has not been measured, by Little's law.
func (r *matrixRun) guessLatency(s *side) {
	found := r.manifest.SearchOf(s.rep.Cell)
	if pace := r.pace(s); pace.latency == 0 && found != nil && s.rate.Closed && found.Tries[found.Won].MedianPerS() > 0 {
		inFlight := float64(s.w.outstanding(results.PartClosed))
		pace.latency = time.Duration(inFlight / found.Tries[found.Won].MedianPerS() * 1e9)
	}
}

// inTurns reports whether the sides of a question take turns where they can.
func (p *Plan) inTurns() bool { return p.Budget > 0 || p.Turns }

// measuresAlone reports whether no cell runs beside another. Turns and long rounds differ a little, so all get the same method.
func (p *Plan) measuresAlone() bool {
	return !p.inTurns() || len(p.Cells) > 1 && slices.ContainsFunc(p.Cells, func(c results.Cell) bool { return p.shortestTurn(c) == 0 })
}

// lengthens reports whether a measurement may last longer than Base.Duration.
func (p *Plan) lengthens() bool { return p.Budget > 0 && !slices.Contains(p.Pinned, "duration") }

// lengthened returns the load of a side, long enough for its latency.
func (r *matrixRun) lengthened(s *side) Workload {
	w := s.w
	if need := min(turnLatencies*r.pace(s).latency, longestDuration); r.p.lengthens() && need > w.Duration && !w.outline().Uneven() {
		w.Duration = need
		if !slices.Contains(r.p.Pinned, "warmup") {
			w.Warmup = max(w.Warmup, need/(longestDuration/longestWarmup))
		}
	}
	return w
}

// shortestTurn returns DriverAbilities.Turn of a cell; 0 if it must be measured alone.
func (p *Plan) shortestTurn(c results.Cell) time.Duration {
	turn := driverAbilities(p.Drivers[c.Driver]).Turn
	// These time their start or their restart, which sides do together, or have the disk or the network to themselves.
	exclusive := p.Base.Kill || c.Fault() != "" || p.Base.EveryTopic || Lite(c) || Steady(c) || c.Linked() ||
		c.Extra[FactorBacklog] != "" || c.Extra[results.FactorTier] != "" || c.Extra["target"] != ""
	exclusive = exclusive || factor.Outline(c.Level).Uneven() // it has a length of its own
	// An objective is absolute: it gains nothing from a partner, and idle ones add to its latency.
	if turn == nil || exclusive || c.ChecksObjective() || p.Elsewhere != nil || p.Base.Duration > LongestInTurns {
		return 0
	}
	return turn(c)
}

// turnOf returns the length of the turns of some jobs; 0 if each must run without a pause. That holds for schedules and
// consumers, which would work off their backlog meanwhile.
func (r *matrixRun) turnOf(jobs []*job) time.Duration {
	var turn time.Duration
	allJoin := !slices.ContainsFunc(jobs, func(j *job) bool { return !joinsTurns(j.rep.Cell) })
	for _, j := range jobs {
		c := j.rep.Cell
		if j.task.Part == results.PartOpen || c.Consumers > 0 || c.NeighbourPerS() > 0 {
			return 0
		}
		turn = max(turn, turnLatencies*r.pace(j.side).latency)
		if allJoin || !joinsTurns(c) {
			turn = max(turn, r.p.shortestTurn(c))
		}
	}
	cycles := r.p.Base.Duration / turn
	if cycles < 2 {
		return 0
	}
	return (r.p.Base.Duration + cycles - 1) / cycles
}

// joinsTurns reports whether a cell takes several turns as one, and waits as many cycles. An async slave needs long turns
// only to time its end, and they would expose all other sides to more of the machine's noise.
func joinsTurns(c results.Cell) bool { return c.Mode().Lags() && factor.IsRMQ(c.Driver) }

// runJobs measures jobs, in turns if it can. In a run with turns it repeats a measurement that its own method has
// falsified. That never depends on which side was ahead.
func (r *matrixRun) runJobs(ctx context.Context, jobs []*job) error {
	alone := len(jobs) < 2 || slices.ContainsFunc(jobs, func(j *job) bool {
		rounds := r.pace(j.side).falsified
		return rounds >= maxFalsified || rounds > 0 && j.rep.Closed != nil
	})
	const attempts = 3 // one for each reason to repeat
	for attempt := 0; ; attempt++ {
		r.planAttempt(jobs, attempt)
		alone = alone || !r.shareDisk(jobs)
		if err := r.giveLives(ctx, jobs, alone); err != nil {
			return err
		}
		r.runOnce(ctx, jobs, alone)
		if !r.p.inTurns() {
			return nil
		}

		jobs = slices.DeleteFunc(slices.Clone(jobs), r.faulty)
		why := r.learn(jobs)
		if !alone {
			if falsified := r.checkTurns(jobs); falsified != "" {
				why = falsified + ": measuring one side at a time"
				alone = true
			}
		}
		if why == "" || ctx.Err() != nil || attempt == attempts-1 {
			return nil //nolint:nilerr // each job has its own error
		}
		r.p.Progress(Progress{Phase: PhaseRound, Block: jobs[0].rep.Block, Detail: why})
	}
}

// giveLives lets jobs go on with their targets, unless each needs the machine to itself. Long rounds start with an empty
// store, since the second would meet the write-back of the first.
func (r *matrixRun) giveLives(ctx context.Context, jobs []*job, alone bool) (err error) {
	shared := (!alone || len(jobs) == 1) && r.p.inTurns() && r.p.Base.Duration <= LongestInTurns && !r.p.Keep
	for _, j := range jobs {
		j.task.life = nil
		if shared && err == nil {
			j.task.life, err = r.lifeOf(ctx, j.side)
		}
	}
	if shared {
		return err
	}
	return r.endLives(ctx, func(l *life) bool {
		return slices.ContainsFunc(jobs, func(j *job) bool { return r.lives[j.rep.Cell.ID()] == l })
	})
}

// planAttempt gives all jobs the time that the slowest needs: a short burst would flatter the others.
func (r *matrixRun) planAttempt(jobs []*job, attempt int) {
	var duration, warmup time.Duration
	for _, j := range jobs {
		w := r.lengthened(j.side)
		duration = max(duration, w.Duration)
		warmup = max(warmup, w.Warmup)
	}
	for _, j := range jobs {
		j.task.Workload = j.w
		j.task.Workload.Duration = duration
		j.task.Workload.Warmup = warmup
		j.task.attempt = attempt
	}
}

func (r *matrixRun) runOnce(ctx context.Context, jobs []*job, alone bool) {
	if alone {
		for _, j := range jobs {
			r.runJob(ctx, j, nil, 0)
		}
		return
	}
	turn := r.turnOf(jobs)
	rng := rand.New(rand.NewPCG(uint64(seedOf(jobs[0].rep.Seed, string(jobs[0].task.Part))), 2))
	turns.Alternate(len(jobs), rng, func(i int, s *turns.Side) { r.runJob(ctx, jobs[i], s, turn) })
}

func (r *matrixRun) runJob(ctx context.Context, j *job, s *turns.Side, turn time.Duration) {
	j.task.side = s
	j.task.turn = turn
	if turn > 0 && joinsTurns(j.rep.Cell) {
		joined := (r.p.shortestTurn(j.rep.Cell) + turn - 1) / turn
		j.task.turn *= joined
		s.Every(int(joined))
	}
	j.out, j.err = r.part(ctx, j.rep, j.task)
}

// faulty reports whether a job has found a fault of its target, which a second attempt must not hide.
func (r *matrixRun) faulty(j *job) bool {
	if j.err != nil {
		return true
	}
	result := *j.out.Result
	result.AskedS = 0 // an early end is no fault of the target
	r.judge(j.rep.Cell, &result)
	return result.Grade == results.GradeBroken
}

// learn updates the pace of each cell, and returns why a measurement was too short for its latency; "" if none was.
func (r *matrixRun) learn(jobs []*job) (why string) {
	for _, j := range jobs {
		if j.rep.Closed != nil {
			continue // its latency at full speed is the longer one
		}
		result := j.out.Result
		pace := r.pace(j.side)
		pace.compiled = result.Resources.CompileCPUS < results.CompilingCores*result.Resources.SpanS
		if result.Counts.Delayed > 0 {
			continue // the rate is too high, and more time would only add to the backlog
		}
		pace.latency = time.Duration(result.Latency.Service.P50 * 1e3)
		if result.Latency.Service.N == 0 {
			pace.latency = j.task.Workload.Duration
		}
		shortTurns := r.p.Budget > 0 && j.task.turn > 0 && 2*j.task.turn < turnLatencies*pace.latency
		if shortTurns || 2*j.task.Workload.Duration < r.lengthened(j.side).Duration {
			why = fmt.Sprintf("a latency of %s needs more time: measuring again", results.FormatDuration(pace.latency))
		}
	}
	return why
}

// checkTurns returns why jobs that have shared the machine must be measured alone; "" if they need not.
func (r *matrixRun) checkTurns(jobs []*job) (why string) {
	for _, j := range jobs {
		result := j.out.Result
		allowed := leakedCores
		if j.rep.Cell.Mode().Nodes > 2 {
			allowed += heartbeatCores
		}
		if cores := result.Resources.WaitingCores; cores > allowed {
			why = fmt.Sprintf("a side took %.2f cores while it waited", cores)
		}
		if j.task.Workload.MaxBytes != j.w.MaxBytes && result.MeasuredS < 0.99*result.AskedS {
			why = "the disk has no room for all sides at once"
		}
	}
	for _, j := range jobs {
		switch pace := r.pace(j.side); {
		case j.rep.Closed != nil: // a round counts once
		case why == "":
			pace.falsified = 0
		default:
			pace.falsified++
		}
	}
	return why
}

// shareDisk divides the free space among the nodes of jobs. It changes nothing and returns false if that leaves too little.
func (r *matrixRun) shareDisk(jobs []*job) bool {
	room := math.Inf(1)
	var sharing, fresh []*Workload
	for _, j := range jobs {
		w := &j.task.Workload
		have, frac := freeSpace(r.p.dirOf(w.Cell))
		if frac == nil || !w.Cell.Stores() {
			continue
		}
		room = min(room, sharedRoom(have, *frac))
		sharing = append(sharing, w)
		if r.lives[j.rep.Cell.ID()] == nil {
			fresh = append(fresh, w)
		}
	}
	return shareRoom(room, sharing, fresh)
}

// shareRoom is shareDisk for so many bytes. The fresh loads have yet to create their segments and queues.
func shareRoom(room float64, loads, fresh []*Workload) bool {
	for _, w := range fresh {
		empty := *w
		empty.MaxBytes = 1
		empty.Cell.Rate = ""
		room -= float64(empty.NeedBytes())
	}
	nodes := 0
	for _, w := range loads {
		nodes += w.Nodes()
	}
	share := room / 1.125 / float64(max(1, nodes))
	if share < leastShare {
		return false
	}
	for _, w := range loads {
		if w.MaxBytes == 0 || int64(share) < w.MaxBytes {
			w.MaxBytes = int64(share)
		}
	}
	return true
}

// sharedRoom returns the bytes that all sides together may take of the free ones, which are the share frac of a disk.
func sharedRoom(free int64, frac float64) float64 {
	return max(aboveKeptFree(free, frac), float64(free/8))
}

// bytesInTurns bounds the disk space of sides that run at once.
func (p *Plan) bytesInTurns() (most int64) {
	have, frac := freeSpace(existing(p.dataDir()))
	if !p.inTurns() || frac == nil {
		return 0
	}
	for _, question := range results.Questions(p.Cells) {
		for _, i := range question {
			if w := p.workload(p.Cells[i]); storesHere(w.Cell) && p.shortestTurn(w.Cell) > 0 {
				most = max(most, w.NeedBytes()*int64(min(len(question), maxSides)))
			}
		}
	}
	return min(most, int64(sharedRoom(have, *frac)))
}

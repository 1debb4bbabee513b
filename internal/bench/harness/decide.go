package harness

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rmq/internal/measure/results"
	"rmq/internal/measure/verdict"
)

// PhaseRound is reported in a run with a budget, after a round and when one is repeated. Progress.Detail has the news.
const PhaseRound = "round"

// LongestInTurns is the longest Workload.Duration that is divided into turns. Longer measurements are there to show
// write-back and timers, which a pause would falsify.
const LongestInTurns = 2 * time.Second

const (
	spreadRounds = 3 // the default of Plan.Reps
	// These bound what runs at once; an idle raft group takes a twelfth of a core from the others.
	maxSides    = 8
	maxNodes    = 16
	maxRivals   = 4       // sides, in a run with other systems
	leastMemory = 6 << 30 // bytes that must be available for one more side beside a rival
)

// plainRounds returns the number of rounds that measure the whole matrix.
func (p *Plan) plainRounds() int { return max(p.Reps, verdict.FirstLook) }

// skipsLatency reports whether a block leaves out the open part at a share of full speed, which no verdict needs.
// Rounds with rivals are long, so they have the default one only in the third round, when the JVMs are warm, and in the
// last that is sure to run.
func (p *Plan) skipsLatency(c results.Cell, block int) bool {
	switch {
	case p.Budget == 0 || c.SearchesRate():
		return false
	case c.Rate == "" && len(p.Cells) > 1 && p.keptBytes() > 0:
		return block != p.Reps-1 && block != spreadRounds-1
	}
	return block >= p.plainRounds()
}

// agenda is the work of one round.
type agenda struct {
	cells map[string]bool // by ID
	tools map[string]bool // the cells whose makers' tool is one more side
	news  string
}

// untilDecided adds rounds until every question is decided or the budget is spent.
func (r *matrixRun) untilDecided(ctx context.Context) error {
	m := r.manifest
	if err := r.fixedRounds(ctx); err != nil {
		return err
	}
	spent := func() time.Duration { return time.Since(r.began) - r.preparing }
	least := r.p.Reps
	if least == spreadRounds {
		least = verdict.FirstLook // one more round halves the intervals
	}
	var took time.Duration // by the last round, without the probe
	for done := len(m.Order); ; done++ {
		next, err := r.nextAgenda()
		if err != nil {
			return err
		}
		if next.news != "" {
			r.p.Progress(Progress{Phase: PhaseRound, Block: done - 1, Detail: next.news})
		}
		if len(next.cells) == 0 || len(m.Order) >= least && spent()+took > r.p.Budget {
			return nil
		}
		began := spent() - r.probing
		if err := r.addRound(ctx, next); err != nil {
			return err
		}
		took = spent() - r.probing - began
	}
}

// nextAgenda judges the stored results, as a report does, and returns what needs another round.
func (r *matrixRun) nextAgenda() (agenda, error) {
	a := agenda{cells: map[string]bool{}, tools: map[string]bool{}}
	run, err := r.store.Load()
	if err != nil {
		return a, err
	}
	sum := run.Summarize()
	rounds := len(r.manifest.Order)
	usable := map[string]bool{}
	for _, c := range r.p.Cells {
		limited := r.p.ScheduleReps > 0 && rounds >= r.p.ScheduleReps && c.FixedRate()
		// Broken rounds do not count for a question, but must not keep a run going for ever.
		limited = limited || r.p.MaxRounds > 0 && rounds >= r.p.MaxRounds+r.p.MaxRounds/3
		usable[c.ID()] = !r.manifest.IsAbsent(c) && !limited
		if rounds < r.p.plainRounds() && usable[c.ID()] {
			a.cells[c.ID()] = true
			a.tools[c.ID()] = true
		}
	}

	open := 0
	asked := slices.DeleteFunc(run.Decisions(sum), func(d results.Decision) bool { return !d.Asked })
	for _, d := range asked {
		if r.p.settled(d.Rounds, d.Among(sharingRisk(d, asked)).Decided()) || !usable[d.CellA] || !usable[d.CellB] {
			continue
		}
		if d.Tool != "" && run.Manifest.ToolOf(sum.Find(d.CellA, results.PartClosed).Cell).Why != "" {
			continue // the tool has failed
		}
		open++
		a.cells[d.CellA] = true
		a.cells[d.CellB] = true
		a.tools[d.CellA] = a.tools[d.CellA] || d.Tool != ""
	}
	checks := sum.Objectives()
	for _, c := range checks {
		settled := c.LatencyUS == 0 || r.p.settled(c.Rounds, c.Verdict != results.ObjectiveUndecided)
		if !settled && usable[c.Cell] {
			open++
			a.cells[c.Cell] = true
		}
	}

	switch all := len(asked) + len(checks); {
	case all == 1 && len(asked) == 1 && asked[0].Rounds > 2 && asked[0].Ratio > 0:
		a.news = fmt.Sprintf("%s ratio %.2f (%.2f to %.2f)", asked[0].Metric, asked[0].Ratio, asked[0].Low, asked[0].High)
	case all > 0 && rounds >= verdict.FirstLook:
		a.news = fmt.Sprintf("%d of %d questions need more rounds", open, all)
	}
	return a, nil
}

// settled reports whether a question with so many rounds gets no more.
func (p *Plan) settled(rounds int, decided bool) bool {
	return decided && rounds == verdict.LastLook(rounds) || p.MaxRounds > 0 && rounds >= p.MaxRounds
}

// sharingRisk counts the decisions of which any one would be a loss to a rival, or a regression of a build, as d would.
func sharingRisk(d results.Decision, all []results.Decision) (n int) {
	for _, o := range all {
		if o.Factor == d.Factor && (d.Factor == results.FactorBroker || d.Factor == "driver" && o.CellB == d.CellB && o.Metric == d.Metric) {
			n++
		}
	}
	return n
}

// addRound measures an agenda.
func (r *matrixRun) addRound(ctx context.Context, a agenda) error {
	m := r.manifest
	block := len(m.Order)
	order := rand.New(rand.NewPCG(uint64(m.Seed), uint64(block))).Perm(len(m.Cells))
	m.Order = append(m.Order, slices.DeleteFunc(order, func(i int) bool { return !a.cells[m.Cells[i].ID()] }))
	m.Reps = len(m.Order)
	if err := r.store.WriteManifest(m); err != nil {
		return err
	}
	if err := r.round(ctx, block, a.tools); err != nil {
		return err
	}
	return r.store.WriteManifest(m)
}

// round measures one block, question by question, and some tools beside their systems.
func (r *matrixRun) round(ctx context.Context, block int, tools map[string]bool) error {
	r.full = map[string]float64{}
	order := r.manifest.Order[block]
	err := r.endLives(ctx, func(l *life) bool {
		return !slices.ContainsFunc(order, func(i int) bool { return r.lives[r.p.Cells[i].ID()] == l })
	})
	if err != nil {
		return err
	}

	var waiting [][]*side // for the throughputs that decide their offered load
	for _, group := range r.p.groups(order) {
		group = slices.DeleteFunc(group, func(i int) bool { return r.manifest.IsAbsent(r.p.Cells[i]) || r.measuredEarlier(i, block) })
		for len(group) > 0 {
			sides, rest, err := r.gather(ctx, group, block)
			if err != nil {
				return err
			}
			waits := r.awaitsOthers(sides)
			if err := r.measure(ctx, sides, !waits, tools); err != nil {
				return err
			}
			if waits {
				waiting = append(waiting, sides)
			}
			group = rest
		}
	}

	for _, sides := range waiting {
		sides = slices.DeleteFunc(sides, func(s *side) bool { return r.manifest.IsAbsent(s.rep.Cell) })
		for _, s := range sides {
			// Its server may have had to make room.
			if err := r.skipUnsupported(ctx, s.rep.Cell, r.warmNew(ctx, s.rep, s.w)); err != nil {
				return err
			}
		}
		if err := r.measure(ctx, sides, true, nil); err != nil {
			return err
		}
	}
	return r.measureFloors(ctx)
}

// measure measures the closed parts that some sides lack, their open parts if open is set, and their tools.
func (r *matrixRun) measure(ctx context.Context, sides []*side, open bool, tools map[string]bool) error {
	err := r.measureClosed(ctx, sides, open)
	if err == nil && open {
		err = r.measureOpen(ctx, sides)
	}
	if err == nil {
		err = r.endCheapLives(ctx)
	}
	if err == nil && len(sides) > 0 {
		err = r.probeOnce(ctx)
	}
	for _, s := range sides {
		if err == nil && tools[s.rep.Cell.ID()] {
			err = r.toolRound(ctx, s)
		}
	}
	return err
}

// groups divides the cells of a block by their questions and rates, into groups with about equally many waiting nodes.
// They follow the random order of the block, so that no side always has the same neighbours.
func (p *Plan) groups(order []int) (groups [][]int) {
	if !p.inTurns() {
		return slices.Collect(slices.Chunk(slices.Clone(order), 1))
	}
	sides := maxSides
	if p.keptBytes() > 0 {
		sides = maxRivals
	}
	earlier := func(i, j int) int { return slices.Index(order, i) - slices.Index(order, j) }
	size := func(i int) int { return p.Cells[i].Masters() * p.Cells[i].Mode().Nodes }
	for _, question := range results.Questions(p.Cells) {
		byRate := map[string][]int{}
		for _, i := range question {
			if slices.Contains(order, i) {
				byRate[p.Cells[i].Rate] = append(byRate[p.Cells[i].Rate], i)
			}
		}
		for _, cells := range byRate {
			slices.SortFunc(cells, func(i, j int) int { return cmp.Or(size(j)-size(i), earlier(i, j)) })
			nodes := 0
			for _, i := range cells {
				nodes += size(i)
			}
			n := max((len(cells)+sides-1)/sides, min((nodes+maxNodes-1)/maxNodes, (len(cells)+1)/2))
			dealt := make([][]int, n)
			for k, i := range cells {
				dealt[k%n] = append(dealt[k%n], i)
			}
			for _, group := range dealt {
				groups = append(groups, slices.SortedFunc(slices.Values(group), earlier))
			}
		}
	}
	slices.SortFunc(groups, func(a, b []int) int { return earlier(a[0], b[0]) })
	return groups
}

// gather prepares the first cell of a group and those that can run beside it, and returns the rest.
func (r *matrixRun) gather(ctx context.Context, group []int, block int) (sides []*side, rest []int, _ error) {
	alone := r.p.measuresAlone()
	for _, i := range group {
		c := r.p.Cells[i]
		if slices.ContainsFunc(sides, func(s *side) bool { return alone || !r.p.coexist(s.rep.Cell, c) }) {
			rest = append(rest, i)
			continue
		}
		s, err := r.prepare(ctx, c, block, slices.Index(r.manifest.Order[block], i))
		if err != nil {
			return nil, nil, err
		}
		if s != nil {
			sides = append(sides, s)
		}
	}
	return sides, rest, nil
}

// coexist reports whether the targets of two cells can run at the same time.
func (p *Plan) coexist(a, b results.Cell) bool {
	server := func(c results.Cell) (name string) {
		if keeps := driverAbilities(p.Drivers[c.Driver]).Keeps; keeps != nil {
			name, _ = keeps(c)
		}
		return name
	}
	if p.shortestTurn(a) == 0 || p.shortestTurn(b) == 0 {
		return false
	}
	if server(a) == "" || server(b) == "" {
		return true
	}
	// The end of a session freezes its server.
	free := MemoryAvailable()
	return server(a) != server(b) && (free == nil || *free >= leastMemory)
}

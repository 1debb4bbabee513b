package harness

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/base/host"
	"rmq/internal/lab/builds"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// resumed returns the run that the plan goes on with, nil if there is none. The plan takes its id.
func (p *Plan) resumed(ctx context.Context) (*results.Run, error) {
	if !p.Resume {
		return nil, nil
	}
	st, err := results.Open(p.OutDir)
	if errors.Is(err, results.ErrNoRun) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	run, err := st.Load()
	if err != nil {
		return nil, err
	}
	if differs := cmp.Or(p.differsFrom(run.Manifest), p.otherMachine(ctx, run)); differs != "" {
		return nil, usagef("--resume: the run in %s has %s: repeat its command, or choose another --out", p.OutDir, differs)
	}
	p.RunID = run.Manifest.RunID
	return run, nil
}

// differsFrom describes what an earlier run has that the plan has not; "" if they are the same.
func (p *Plan) differsFrom(m *results.Manifest) string {
	names := slices.Concat(slices.Sorted(maps.Keys(m.Config)), slices.Sorted(maps.Keys(p.Config)))
	for _, name := range names {
		if m.Config[name] != p.Config[name] && !slices.Contains([]string{"reps", "budget", "max-rounds", factor.Replay}, name) {
			return fmt.Sprintf("--%s=%q", name, m.Config[name])
		}
	}
	sameCell := func(a, b results.Cell) bool { return slices.Equal(a.Factors(), b.Factors()) }
	sameTrace := func(a, b results.Cell) bool { return a.Extra[factor.Replay] == b.Extra[factor.Replay] }
	switch {
	case len(m.Cells) == len(p.Cells) && !slices.EqualFunc(m.Cells, p.Cells, sameTrace):
		return "figures of another trace"
	case !slices.EqualFunc(m.Cells, p.Cells, sameCell):
		return "another matrix"
	case m.DurS != p.Base.Duration.Seconds() || m.WarmupS != p.Base.Warmup.Seconds() || m.Seed != p.Base.Seed:
		return "another duration, warm-up or seed"
	case m.BudgetS == 0 && p.Budget > 0:
		return fmt.Sprintf("--reps=%d and no --budget", m.Reps)
	case m.BudgetS > 0 && p.Budget == 0:
		return "a --budget"
	case m.Reps > p.Reps && p.Budget == 0:
		return fmt.Sprintf("--reps=%d, which can only be raised", m.Reps)
	case m.Version != p.Version && p.adds(m):
		return "figures of version " + m.Version + ", which must not mix with those of " + p.Version
	}
	for _, file := range slices.Sorted(maps.Keys(m.Inputs)) {
		if p.adds(m) && checksum(file) != m.Inputs[file] {
			return "figures of another content of " + file
		}
	}
	return ""
}

// adds reports whether resuming a run measures anything.
func (p *Plan) adds(m *results.Manifest) bool {
	return !m.Complete || p.Reps > m.Reps || p.Budget.Seconds() > m.BudgetS
}

// otherMachine describes the machine of an earlier run if this one differs; "" otherwise.
func (p *Plan) otherMachine(ctx context.Context, run *results.Run) string {
	if p.Env == nil || run.Env == nil || !p.adds(run.Manifest) {
		return ""
	}
	describe := func(e results.Env) string {
		return fmt.Sprintf("%d × %s, kernel %s, %s", e.Host.CPUs, e.Host.CPUModel, e.Host.Kernel, e.Disk.FSType)
	}
	if was := describe(*run.Env); was != describe(p.Env(ctx, existing(p.dataDir()))) {
		return "figures of another machine (" + was + ")"
	}
	return ""
}

// inputs returns the checksums of the files whose content is measured.
func (p *Plan) inputs() map[string]string {
	sums := map[string]string{}
	for _, c := range p.Cells {
		_, program, _ := strings.Cut(c.Driver, factor.ExecPrefix)
		for _, file := range []string{cmp.Or(c.Extra[results.FactorBroker], p.Config["broker"]), c.Extra[FactorPayload], program} {
			if _, known := sums[file]; file != "" && !known {
				sums[file] = checksum(file)
			}
		}
	}
	return sums
}

// checksum returns "" for a file that cannot be read. Of a build it reads the broker.
func checksum(file string) string {
	b, err := os.ReadFile(builds.Code(builds.Broker(file)))
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(b))
}

// takeOver adopts the environment and the probe of a resumed run, and removes the stores that a kill has left.
func (r *matrixRun) takeOver() error {
	if r.earlier == nil {
		return nil
	}
	r.env = r.earlier.Env
	r.probe = r.earlier.Probe
	for _, c := range r.earlier.Cells {
		for _, rep := range c.Reps {
			r.noteSpeed(rep)
		}
		c.Reps = slices.DeleteFunc(c.Reps, unaudited)
	}
	var err error
	for _, dir := range r.p.dirs() {
		left, listErr := os.ReadDir(dir)
		err = errors.Join(err, listErr)
		for _, e := range left {
			if strings.HasPrefix(e.Name(), r.p.RunID+"-") && !r.keptEarlier(e.Name()) {
				err = errors.Join(err, host.RemoveAll(filepath.Join(dir, e.Name())))
			}
		}
	}
	return errors.Join(err, r.store.WriteManifest(r.manifest))
}

// unaudited reports whether a run has ended before it read a repetition back; see life.
func unaudited(rep *results.Rep) bool {
	return slices.ContainsFunc(rep.Parts(), func(r *results.Result) bool {
		return r.Verify == nil && !slices.ContainsFunc(r.Phases, func(p results.Phase) bool { return p.Name == results.PhaseVerify })
	})
}

// adoptClosed gives a side the closed part that a resumed run has of it.
func (r *matrixRun) adoptClosed(s *side) (err error) {
	if r.earlier == nil || r.p.Keep {
		return nil
	}
	for rep, part := range r.earlier.Measurements {
		if part == rep.Closed && rep.Block == s.rep.Block && rep.Cell.ID() == s.rep.Cell.ID() && sharesLoad(rep.Cell) && part.RatePerS() > 0 {
			s.rep.Closed = part
			if s.hists, err = r.store.Hists(rep.Cell, rep.Block); err == nil {
				s.rows, err = r.store.Series(rep.Cell, rep.Block)
			}
		}
	}
	return err
}

// keptEarlier reports whether a directory has a store that the user wants to keep, of a repetition that is whole.
func (r *matrixRun) keptEarlier(name string) bool {
	for _, c := range r.earlier.Cells {
		for _, rep := range c.Reps {
			if r.p.Keep && c.Has(rep.Block) && strings.HasPrefix(name, r.repDir(rep)) {
				return true
			}
		}
	}
	return false
}

// measuredEarlier reports whether a resumed run has the repetition of cell i in a block, and counts it as done if so.
func (r *matrixRun) measuredEarlier(i, block int) bool {
	if r.earlier == nil || !r.earlier.Cells[i].Has(block) {
		return false
	}
	c := r.p.Cells[i]
	for _, rep := range r.earlier.Cells[i].Reps {
		if rep.Block == block && rep.Closed != nil {
			r.fullSpeed(c, rep.Closed.RatePerS())
		}
	}
	r.step++
	r.total -= r.p.estimateRep(c)
	return true
}

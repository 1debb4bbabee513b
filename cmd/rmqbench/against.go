package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"rmq/internal/base/host"
	"rmq/internal/bench/harness"
	"rmq/internal/bench/sweep"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// builds returns the number of programs that measure the matrix.
func (f *runFlags) builds() int {
	if f.against != "" {
		return 2
	}
	return 1
}

// side is one of two programs that measure the same matrix in turns.
type side struct {
	program string
	dir     string // for the run that its turns are joined into
	turns   []*results.Store
	latest  *results.Run
}

// runAgainst measures the matrix with another build of rmqbench (A) and with this one (B), and compares them. They take
// turns of one block each, so that a change of the machine's speed affects both.
func runAgainst(ctx context.Context, f *runFlags, p harness.Plan, stdout, stderr io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	other, err := exec.LookPath(f.against)
	if err != nil {
		return usage("--against=%s: %v: name another build of rmqbench", f.against, err)
	}
	out := p.OutDir
	if _, err := os.Stat(out); err == nil {
		return usage("%s: %v: choose another --out or remove it", out, results.ErrExists)
	}

	a := &side{
		program: other,
		dir:     filepath.Join(out, "a"),
	}
	b := &side{
		program: self,
		dir:     filepath.Join(out, "b"),
	}
	scratch := filepath.Join(out, "turns")
	given := flagsForTurns(f.all)
	lots := rand.New(rand.NewPCG(uint64(p.Base.Seed), 1))
	var interrupted error
measuring:
	for turn := range p.Reps {
		// Draw the order. With a fixed one, a machine that changes in the same rhythm would decide the result.
		order := []*side{a, b}
		if lots.IntN(2) == 1 {
			order = []*side{b, a}
		}
		for _, s := range order {
			dir := filepath.Join(scratch, filepath.Base(s.dir)+strconv.Itoa(turn))
			seed := strconv.FormatInt(p.Base.Seed+int64(turn), 10)
			args := append([]string{"run", "--reps=1", "--seed=" + seed, "--out=" + dir}, given...)
			err := s.measure(ctx, dir, args)
			if errors.Is(err, errInterrupted) && turn > 0 {
				interrupted = err // whole turns are kept
				break measuring
			}
			if err != nil {
				return err
			}
		}
		fmt.Fprintf(stderr, "rmqbench: round %d of %d: %s\n", turn+1, p.Reps, turnRates(a, b))
	}

	// After an interruption one side may be a turn ahead. Only turns that both have finished count.
	whole := min(len(a.turns), len(b.turns))
	var runs [2]*results.Run
	for i, s := range []*side{a, b} {
		st, err := results.Join(s.dir, s.turns[:whole])
		if err != nil {
			return err
		}
		if runs[i], err = st.Load(); err != nil {
			return err
		}
	}
	if err := host.RemoveAll(scratch); err != nil {
		return err
	}

	comparison := results.Compare(runs[0], runs[1], results.CompareOptions{})
	if err := errors.Join(comparison.WriteVerdicts(out, other, self), report.CompareText(stdout, comparison)); err != nil {
		return err
	}
	fmt.Fprintf(stderr, "rmqbench: A is %s, B is this program; again with: rmqbench compare %s %s\n",
		f.against, a.dir, b.dir)
	if interrupted != nil {
		return interrupted
	}
	return noneBroken(runs[:]...)
}

// flagsForTurns repeats the flags that were given, except those that each turn sets for itself or must not get.
func flagsForTurns(fl *pflag.FlagSet) []string {
	own := map[string]bool{
		"against":    true,
		"reps":       true,
		"seed":       true,
		"out":        true,
		"no-probe":   true,
		"cpuprofile": true,
		"details":    true,
		"strict":     true,
	}
	args := []string{"--no-probe"} // the probe would take longer than the turn
	fl.Visit(func(f *pflag.Flag) {
		if own[f.Name] {
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			args = append(args, "--"+f.Name+"="+v)
		}
	})
	return args
}

// measure runs the program for one more turn.
func (s *side) measure(ctx context.Context, dir string, args []string) error {
	failed := sweep.Child(ctx, s.program, args...)
	if ctx.Err() != nil {
		return errInterrupted
	}

	// A failure counts only if it left no result. A run that lost messages has one, and the comparison shows the loss.
	st, err := results.Open(dir)
	if err != nil {
		return usage("%s: %v", s.program, cmp.Or(failed, err))
	}
	s.turns = append(s.turns, st)
	if s.latest, err = st.Load(); err != nil {
		return err
	}
	return hadRoom(s.latest)
}

// turnRates returns the last rate of each side, as far as there is one.
func turnRates(a, b *side) string {
	var words []string
	for _, s := range []*side{a, b} {
		run := s.latest
		if len(run.Cells) == 0 || len(run.Cells[0].Reps) == 0 {
			continue
		}

		name := strings.ToUpper(filepath.Base(s.dir))
		rep := run.Cells[0].Reps[0]
		if rep.Closed != nil {
			words = append(words, name+" "+results.FormatRate(rep.Closed.RatePerS()))
		} else if rep.Open != nil {
			words = append(words, name+" p99 "+results.FormatUS(rep.Open.Latency.Response.P99))
		}
	}
	return strings.Join(words, ", ")
}

package harness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// tunable responds after its linger and a millisecond; with the setting "fast" in 0.4 of that.
type tunable struct {
	fakeTarget
	settings []map[string]string
	tool     func() (float64, error) // its referee; may be nil
	opened   []results.Cell
	first    time.Duration // replaces the time of a response in the first session, unless 0
}

func (f *tunable) Open(_ context.Context, c Config) (Session, error) {
	f.opened = append(f.opened, c.Cell)
	if c.Cell.Extra["broken"] != "" {
		return nil, &UnsupportedError{"no such mode"}
	}
	wait := time.Millisecond + c.Cell.Duration(results.FactorLinger)
	if c.Cell.Extra["fast"] != "" {
		wait = wait * 2 / 5
	}
	if f.first > 0 && len(f.opened) == 1 {
		wait = f.first
	}
	return &fakeTarget{send: func(ops []*Op) { after(wait, ops) }}, nil
}

func (f *tunable) Abilities() DriverAbilities {
	can := DriverAbilities{Settings: func(results.Cell) []map[string]string { return f.settings }}
	if f.tool != nil {
		measure := func(context.Context, Config, time.Duration, int64) (float64, error) { return f.tool() }
		can.Referee = func(results.Cell) *Referee { return &Referee{Tool: "own tool", Measure: measure} }
	}
	return can
}

// searched measures one cell of f in two blocks, with 8 messages in flight.
func searched(t *testing.T, f *tunable, change func(*Plan)) (*results.Search, *results.CellSummary) {
	t.Helper()
	p := testPlan(t, nil)
	p.Drivers["fake"], p.Cells, p.Reps, p.Search, p.Base.MaxBytes = f, p.Cells[:1], 2, 200*time.Millisecond, 0
	p.Cells[0].Rate = "max"
	p.Base.Duration = 300 * time.Millisecond
	if change != nil {
		change(&p)
	}
	st, err := Run(t.Context(), p)
	require.NoError(t, err)
	run, err := st.Load()
	require.NoError(t, err)
	// Time is simulated here and the CPU counters are not, so a busy machine would make the generator the limit.
	for _, rep := range run.Cells[0].Reps {
		for _, part := range rep.Parts() {
			if part.Limits.Bottleneck == results.BottleneckGenerator {
				part.Limits.Bottleneck = results.BottleneckUnknown
			}
		}
	}
	return run.Manifest.SearchOf(p.Cells[0]), run.Summarize().Cells[0]
}

// Proves that the best of the declared settings is found once and used in every block, at full speed and on a schedule.
func TestSearchFindsTheBest(t *testing.T) {
	labtest.Long(t)
	for _, rate := range []string{"max", "2000"} {
		synctest.Test(t, func(t *testing.T) {
			fast := map[string]string{"fast": "yes"}
			f := &tunable{settings: []map[string]string{{results.FactorLinger: "5ms"}, fast, {"broken": "yes"}}}
			search, sum := searched(t, f, func(p *Plan) { p.Cells[0].Rate = rate })
			require.Equal(t, fast, search.Setting())
			require.Equal(t, "no such mode", search.Tries[3].Why)
			require.Len(t, f.opened, 4+2+2)
			require.InDelta(t, 400, sum.P50.Median, 10)
			for _, rep := range sum.Counted() {
				require.Equal(t, fast, rep.Parts()[0].Setting)
			}
		})
	}
}

// Proves that the tries for a cell with many topics make few, and that the cell itself has all, with the best setting.
func TestSearchMakesFewTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &tunable{settings: []map[string]string{{"fast": "yes"}}}
		searched(t, f, func(p *Plan) { p.Cells[0].Topics = 1000 })
		require.Equal(t, trialTopics, f.opened[0].Topics)
		measured := f.opened[len(f.opened)-1]
		require.Equal(t, 1000, measured.Topics)
		require.Equal(t, "yes", measured.Extra["fast"])
	})
}

// Proves that the best setting wins although nothing was acknowledged in its first try.
func TestSearchRepeatsAStalledTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &tunable{settings: []map[string]string{{results.FactorLinger: "5ms"}}, first: time.Second}
		search, _ := searched(t, f, nil)
		require.Empty(t, search.Setting())
		require.NotContains(t, search.Tries[0].PerS, 0.0)
	})
}

// Proves that one try does not decide a search: neither a lucky one, nor that of a cold server.
func TestSearchOutlastsOneOddTry(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		fast := map[string]string{"fast": "yes"}
		search, _ := searched(t, &tunable{settings: []map[string]string{fast}, first: 350 * time.Microsecond}, nil)
		require.Equal(t, fast, search.Setting())

		slower := map[string]string{results.FactorLinger: "1ms"}
		search, _ = searched(t, &tunable{settings: []map[string]string{slower}, first: 10 * time.Millisecond}, nil)
		require.Empty(t, search.Setting())
	})
}

// Proves that a linger which the user has pinned stays, and that the cell which it caps is named and not ranked.
func TestCappingLingerIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &tunable{settings: []map[string]string{{results.FactorLinger: "1ms"}}}
		search, sum := searched(t, f, func(p *Plan) {
			p.Pinned = []string{results.FactorLinger}
			p.Cells[0].Extra = map[string]string{results.FactorLinger: "5ms"}
		})
		require.Nil(t, search, "nothing was left to try")
		require.Equal(t, results.BottleneckLinger, sum.Bottleneck)
		require.False(t, sum.Ranked())
		require.Contains(t, sum.Unranked, "8 in flight and a linger of 5ms allow at most 1.60 k msg/s")
	})
}

// Proves that a row loses its rank below 0.9 of what the system's own tool gets, but not for one bad turn or a tool that fails.
func TestReferee(t *testing.T) {
	labtest.Long(t)
	for name, c := range map[string]struct {
		turns    []float64 // rmqbench gets 8000
		unranked string
	}{
		"enough":    {turns: []float64{8800}},
		"too few":   {turns: []float64{9000, 9000, 9000}, unranked: "rmqbench got only 0.88 of the 9 k msg/s that own tool got"},
		"one noisy": {turns: []float64{16000, 8000, 8000}},
		"no figure": {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				asked := 0
				search, sum := searched(t, &tunable{tool: func() (float64, error) {
					if asked++; asked > len(c.turns) {
						return 0, errors.New("not installed")
					}
					return c.turns[asked-1], nil
				}}, nil)
				require.Equal(t, c.turns, search.Referee.ToolPerS)
				require.Equal(t, c.turns == nil, search.Referee.Why == "not installed")
				require.Equal(t, c.unranked, sum.Unranked)
			})
		})
	}
}

// Proves that a stopped run goes on where it was, with the setting that it had found, and only with the same plan.
func TestResume(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		f := &tunable{settings: []map[string]string{{"fast": "yes"}}}
		p := testPlan(t, nil)
		p.Drivers["fake"], p.Search, p.Resume, p.Base.MaxBytes = f, 100*time.Millisecond, true, 0
		p.Base.Duration = 100 * time.Millisecond
		p.Cells[1].Flush, p.Cells[1].Topics = "async", 3
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		p.Progress = func(s Progress) {
			if s.Step == 4 && s.Part == results.PartOpen {
				stop()
			}
		}
		_, err := Run(ctx, p)
		require.ErrorIs(t, err, context.Canceled)

		p.Progress, f.opened = nil, nil
		other := p
		other.Cells = p.Cells[:1]
		_, err = Run(t.Context(), other)
		require.ErrorContains(t, err, "another matrix")

		st, err := Run(t.Context(), p)
		require.NoError(t, err)
		require.Len(t, f.opened, 1+2*2, "the missing half of a repetition and the last block, and no search")
		run, err := st.Load()
		require.NoError(t, err)
		require.True(t, run.Manifest.Complete)
		require.Len(t, run.Manifest.Resumed, 1)
		for _, s := range run.Summarize().Cells {
			require.Equal(t, 3, s.Reps)
			require.InDelta(t, 400, s.P50.Median, 10)
		}

		_, err = Run(t.Context(), p)
		require.NoError(t, err)
		require.Len(t, f.opened, 1+2*2, "a complete run is left as it is")
	})
}

// Proves that a later run takes over the setting of a search, unless it could be outdated or cannot be read.
func TestSettingsAreKept(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		fast := map[string]string{"fast": "yes"}
		searches := func(change func(*Plan)) bool {
			f := &tunable{settings: []map[string]string{fast}}
			search, _ := searched(t, f, func(p *Plan) {
				p.SettingsDir = dir
				change(p)
			})
			require.Equal(t, fast, search.Setting())
			require.Equal(t, search.FromRun == "", len(f.opened) > 2)
			return search.FromRun == ""
		}
		same := func(*Plan) {}
		require.True(t, searches(same))
		require.False(t, searches(same))
		files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
		require.NoError(t, os.WriteFile(files[0], []byte("{"), 0o644))
		require.True(t, searches(same))
		require.True(t, searches(func(p *Plan) { p.SearchAgain = true }))
		require.True(t, searches(func(p *Plan) { p.Version = "next" }))
		require.True(t, searches(func(p *Plan) { p.Cells[0].SizeBytes = 100 }))
		require.False(t, searches(same))
	})
}

// Proves that a tool which gets more from a rival is one more side in each round, with a verdict of its own.
func TestToolIsASide(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		p := (&machine{latency: ms(0.5)}).question(t, 1, "max")
		p.Drivers["ours"] = p.Drivers["fake"]
		p.Drivers["fake"] = &tunable{tool: func() (float64, error) { return 8000, nil }}
		p.Cells = append(p.Cells, p.Cells[0])
		p.Cells[1].Driver = "ours"
		p.Search = 200 * time.Millisecond
		_, verdicts := decide(t, p)
		require.Len(t, verdicts, 2)
		require.Equal(t, "better", verdicts[0].Verdict)
		require.Equal(t, "own tool", verdicts[1].Tool)
		require.Equal(t, "worse", verdicts[1].Verdict)
		require.Equal(t, 4, verdicts[1].Rounds)
	})
}

package report_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

const objective = " objective=p99:10ms"

// kept is a round with a full speed and a rate that keeps the objective, in k msg/s.
func kept(full, searched float64) truth {
	return truth{PerS: full * 1000, SearchedPerS: searched * 1000, P99US: 8000}
}

// missed is a round that is too slow at the lowest rate.
var missed = truth{PerS: 9e5, SearchedPerS: 100, P99US: 12_000}

// Proves that with an objective the advice goes by the rate that keeps it, and not by full speed.
func TestAdviceOnObjectiveIsTrue(t *testing.T) {
	labtest.Long(t)
	const killed = "To survive a killed process with p99 within 10ms: async flush"
	lost := kept(100, 90)
	lost.Broken = true
	for name, c := range map[string]struct {
		outcomes []outcome
		want     []string
	}{
		"the slower mode keeps more": {
			[]outcome{is("async none"+objective, kept(400, 20)), is("async async"+objective, kept(100, 80))},
			[]string{killed + ", async slave, up to 80 k msg/s, 100 % of the best."},
		},
		"the fastest mode misses": {
			[]outcome{is("async none"+objective, kept(100, 50)), is("sync none"+objective, missed)},
			[]string{
				"To survive a power cut: not sync flush, which has not kept p99 within 10ms.", killed + ", up to 50 k msg/s, 100 % of the best.",
				"Sync flush: no rate kept p99 within 10ms in 2 of 2 rounds; at the lowest rate it was 12 ms.",
			},
		},
		"it misses in one setting and one round": {
			[]outcome{
				is("async none x=1"+objective, kept(100, 50)), is("async none x=2"+objective, kept(100, 50)),
				is("sync none x=1"+objective, kept(100, 50)), is("sync none x=2"+objective, kept(100, 50), missed),
			},
			[]string{
				"To survive a power cut: not sync flush, which has not kept p99 within 10ms in 1 of 2 settings.",
				killed + ", up to 50 k msg/s, 100 % of the best.",
				"Sync flush, x 2: no rate kept p99 within 10ms in 1 of 2 rounds; at the lowest rate it was 12 ms.",
			},
		},
		"a broken round is no miss": {
			[]outcome{is("async none"+objective, lost, kept(100, 50)), is("sync none"+objective, kept(100, 25))},
			[]string{
				"To survive a power cut with p99 within 10ms: sync flush, up to 25 k msg/s, 50 % of the best.",
				killed + ", up to 50 k msg/s, 100 % of the best.",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, said(t, open(t, known(2, c.outcomes...)), "To survive", "no rate"))
		})
	}
}

// Proves that tables, chart, sentences and exports have the rate that keeps the objective.
func TestObjectiveIsShown(t *testing.T) {
	labtest.Long(t)
	const cell = "async none" + objective + " x="
	r := open(t, known(6, is(cell+"a", kept(100, 80)), is(cell+"b", kept(100, 20)), is(cell+"c", missed)))
	t.Setenv("COLUMNS", "120")
	text := written(t, r.Text)
	require.Regexp(t, `(?s)Highest throughput with p99 within 10ms\n.* x a +80 k .* 8 ms +80 %.* x b +20 k .* x c +not kept`, text)
	require.NotContains(t, text, "half")
	require.Contains(t, text, "It can exceed full speed")
	require.Equal(t, []string{"x b vs x a: worse in throughput within the objective, 0.25 × (0.25 to 0.25)."}, said(t, r, "objective, "))
	require.Regexp(t, `>80 k<.*>20 k<.*>not kept<`, chartOf(t, r, "highest throughput"))

	for format, want := range map[string]string{
		"csv": ",20000,", "benchstat": " 20000 objective-msg/s", "bencher": `"value": 20000`, "github-action": `"value": 20000`,
	} {
		require.Contains(t, written(t, func(w io.Writer) error { return r.Export(w, format) }), want)
	}

	alone := open(t, known(1, is(cell+"a", kept(100, 80))))
	require.Regexp(t, `topic +80 k`, written(t, alone.Text))
	systems := open(t, known(1, is(cell+"a", kept(100, 80)), is(cell+"a driver=kafka", missed)))
	require.Regexp(t, `kafka +not kept`, written(t, systems.Text))
	none := open(t, known(1, is("async none"+objective, missed), is("sync none"+objective, missed)))
	require.Empty(t, said(t, none, "To survive"))
	require.Contains(t, chartOf(t, none, "highest throughput"), ">not kept<")
}

// Proves that a rate which --max-bytes has bounded is not passed off as the highest.
func TestBoundedSearchIsNamed(t *testing.T) {
	o := known(1, is("async none"+objective, kept(100, 80)))
	require.Empty(t, said(t, open(t, o), "--max-bytes"))
	exact := o.Edit
	o.Edit = func(r *results.Rep) {
		exact(r)
		r.Loads = []results.TriedLoad{{RatePerS: 1e5, LatencyUS: 1000, EndedEarly: true}}
	}
	require.Len(t, said(t, open(t, o), "did not fit into --max-bytes"), 1)
}

// Proves that two runs with an objective are compared by it, although their full speed and latency are the same.
func TestComparisonOfObjectives(t *testing.T) {
	const cell = "async none" + objective
	t.Setenv("COLUMNS", "200")
	before := known(6, is(cell, kept(100, 80)))
	for want, rounds := range map[string][]truth{
		"B is worse in throughput within the objective: 0.25 ×": {kept(100, 20)},
		"B has rounds in which no rate kept the objective":      {kept(100, 80), missed},
	} {
		c := against(t, before, known(6, is(cell, rounds...)))
		require.Contains(t, written(t, func(w io.Writer) error { return report.CompareText(w, c) }), want)
		require.NotZero(t, exitCode(c))
	}
}

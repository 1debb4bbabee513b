package harness

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// following is a fanOut whose consumers start with the load. Each group takes 2000 messages a second at most.
type following struct{ *fanOut }

func (f following) Open(ctx context.Context, c Config) (Session, error) {
	f.c = c
	f.closing = func() {
		f.stop()
		f.wg.Wait()
	}
	return f, nil
}

func (f following) Sender([]*Op) (Sender, error) { return f, f.consume(context.Background()) }

// followed measures and judges a load with consumers. wait is the time that an acknowledgement takes.
func followed(t *testing.T, f *fanOut, rate float64, retain string, wait func() time.Duration) *results.Result {
	t.Helper()
	f.send = func(ops []*Op) { after(wait(), ops) }
	w := Workload{Cell: testCell(), Duration: 3 * time.Second, Grace: time.Second, Workers: 1}
	w.Cell.Consumers = 1
	w.Cell = w.Cell.With(map[string]string{results.FactorRetain: retain, FactorGroups: "2"})
	task := Task{Workload: w, Part: results.PartOpen, RatePerS: rate, RunID: 5}
	out, err := task.Run(t.Context(), following{f}, t.TempDir(), Hooks{Sleep: time.Sleep})
	require.NoError(t, err)
	out.Result.Judge(w.Cell, nil, nil)
	return out.Result
}

func quickly() time.Duration { return 100 * time.Microsecond }

// Proves that throughput is what the consumers receive, and that a growing backlog is a load which was not sustained.
func TestSlowConsumerIsReported(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		r := followed(t, &fanOut{}, 3000, "", quickly)
		require.InDelta(t, 3000, r.Throughput.AckedPerS, 30)
		require.InDelta(t, 2000, r.RatePerS(), 30)
		require.Equal(t, results.GradeNotSustained, r.Grade)
		require.True(t, r.Verify.OK(), "they were late, and got everything")

		r = followed(t, &fanOut{}, 1500, "", quickly)
		require.InDelta(t, 1500, r.RatePerS(), 30)
		require.NotEqual(t, results.GradeNotSustained, r.Grade)
	})
}

// Proves that consumers audit a steady load, in which nothing is read back, and that its drift is named.
func TestSteadyAudit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := followed(t, &fanOut{}, 1000, "16MiB", quickly)
		require.True(t, r.Verify.OK(), r.Verify.Said())
		require.EqualValues(t, 3000, r.Verify.Acked)
		require.Empty(t, r.Trend.Drift())

		r = followed(t, &fanOut{skip: func(group, n int) bool { return group == 1 && n == 1234 }}, 1000, "16MiB", quickly)
		require.Equal(t, results.GradeBroken, r.Grade)
		require.Equal(t, []int64{0, 1}, []int64{r.Groups[0].Missing, r.Groups[1].Missing})

		began := time.Now()
		r = followed(t, &fanOut{}, 1000, "16MiB", func() time.Duration { return time.Since(began) / 1000 })
		require.Regexp(t, `^p99 \+\d+ %$`, r.Trend.Drift())
	})
}

// Proves that producers at full speed do not let retention overtake a slow consumer, and that each connection keeps its
// own messages in flight.
func TestSteadyProducersWait(t *testing.T) {
	labtest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		f := &fanOut{}
		f.send = func(ops []*Op) { after(quickly(), ops) }
		w := Workload{Cell: testCell(), Duration: 10 * time.Second, Grace: 10 * time.Second, Workers: 1}
		w.Cell.Consumers, w.Cell.SizeBytes = 1, 4096
		w.Cell = w.Cell.With(map[string]string{results.FactorRetain: "16MiB"})
		out, err := Task{Workload: w, Part: results.PartClosed, RunID: 5}.Run(t.Context(), following{f}, t.TempDir(), Hooks{Sleep: time.Sleep})
		require.NoError(t, err)
		r := out.Result
		require.InDelta(t, 2000, r.RatePerS(), 30)
		require.Less(t, (r.Throughput.AckedPerS-r.RatePerS())*10*4096, float64(8<<20), "the backlog")
		require.True(t, r.Verify.OK(), r.Verify.Said())
		require.Zero(t, r.Verify.Expired)
		require.True(t, f.c.BySlot)
	})
}

package console

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// Proves that the values of brokers are added up by the minute: of one that started later, one that has not had its newest minute yet, and
// one that stopped answering long ago.
func TestHistoriesAreAddedUp(t *testing.T) {
	at := func(minute, second int64) int64 { return (minute*60 + second) * 1000 }
	s := sum([]codec.History{
		{At: at(100, 5), StepMillis: 60_000, In: []float64{1, 2, 3, 4}},
		{At: at(99, 50), StepMillis: 60_000, In: []float64{10, 20}},
		{At: at(98, 0), StepMillis: 60_000, In: []float64{100, 100}},
	})
	require.Equal(t, []float64{101, 112, 23}, s.in)
	require.True(t, s.end.Equal(time.Unix(99*60, 0)))
	require.Nil(t, s.lag)
	require.Empty(t, sum(nil).in)
}

// Proves that a chart fills its box, ends at a round number, and has its times in the zone of the reader.
func TestChart(t *testing.T) {
	who := reader{lang: english, zone: time.FixedZone("", 8*3600)}
	end := time.Date(2026, 1, 2, 0, 2, 0, 0, time.UTC)
	require.Empty(t, who.draw("Lag", []float64{1}, end), "one value is no line")
	c := who.draw("Lag", []float64{0, 0, 150, 75, 200}, end)[0]
	require.Equal(t, "M0.0 100.0L250.0 100.0L500.0 25.0L750.0 62.5L1000.0 0.0", c.Line)
	require.Equal(t, []string{"200", "100", "200", "200"}, []string{c.Top, c.Half, c.Last, c.Most})
	require.Equal(t, []chartTime{{"25.0%", "07:59"}, {"50.0%", "08:00"}, {"75.0%", "08:01"}}, c.Times)
	require.Equal(t, "08:02  200", c.Parts[4].Text)

	day := make([]float64, 360)
	c = who.draw("In/s", day, end)[0]
	require.Len(t, c.Parts, 72)
	require.Equal(t, "03:00", c.Times[0].Text)
	require.LessOrEqual(t, len(c.Times), 7)
	require.Equal(t, "1", c.Top, "nothing happened, and the line is at the foot")
}

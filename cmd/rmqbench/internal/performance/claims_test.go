package performance

import (
	"io"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/results"
)

// Proves that a verdict needs the whole spread on one side of the bound.
func TestVerdicts(t *testing.T) {
	spread := results.Interval{Lo: 0.8, Hi: 0.9}
	assert.Equal(t, holds, atLeast(6, spread, 0.8))
	assert.Equal(t, open, atLeast(6, spread, 0.85))
	assert.Equal(t, fails, atLeast(6, spread, 0.95))
	assert.Equal(t, open, atLeast(1, spread, 0.5))
	assert.Equal(t, notMeasured, atLeast(0, results.Interval{}, 0.5))

	assert.Equal(t, fails, together(fails, fails))
	assert.Equal(t, partly, together(holds, fails, holds))
	assert.Equal(t, open, together(fails, open))
}

// Proves that a report without steps has pages, but no verdict.
func TestNothingMeasured(t *testing.T) {
	var r Report
	for _, c := range claims {
		_, verdict := c.judge(&r)
		assert.Equal(t, notMeasured, verdict, c.text)
	}
	for _, write := range []func(io.Writer) error{r.Page, r.Tables, r.Section("overview"), r.Section("output"), r.Chart} {
		require.NoError(t, write(io.Discard))
	}
}

// Proves that the loss of a slave is judged against its load, and only after an audit.
func TestSlaveLoss(t *testing.T) {
	trial := &results.FailoverTrial{Clients: []results.FailoverClientTrial{{Lost: 900}}}
	r := Report{failovers: map[string]*results.Failover{failoverSlave: {RatePerS: 1000, Trials: []*results.FailoverTrial{trial}}}}
	_, verdict := r.slaveLoss()
	assert.Equal(t, notMeasured, verdict)

	trial.Audited = true
	evidence, verdict := r.slaveLoss()
	assert.Contains(t, evidence, "lost 900 messages in 1 kill at 1 k msg/s")
	assert.Equal(t, holds, verdict)

	trial.Clients[0].Lost = 1100
	_, verdict = r.slaveLoss()
	assert.Equal(t, fails, verdict)
}

// Proves that a point which may be too low, as that of a cold JVM, decides nothing.
func TestManyTopics(t *testing.T) {
	var r Report
	r.topics.PerS = map[string]map[int]float64{"kafka": {1: 100, 1000: 10}, apache: {1: 100, 1000: 20}}
	_, verdict := r.manyTopics()
	assert.Equal(t, "Kafka: holds; RocketMQ: not reproduced", verdict)

	r.topics.Unranked = map[string]map[int]bool{"kafka": {1: true}, apache: {1000: true}}
	evidence, verdict := r.manyTopics()
	assert.Contains(t, evidence, "Apache RocketMQ 0.20 (not ranked)")
	assert.Equal(t, "Kafka: undecided; RocketMQ: undecided", verdict)
}

package report_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// Proves that the report of a sick leader has its own table, and the page the worst trial and client. A void trial is in neither.
func TestSickLeader(t *testing.T) {
	f := madeUp()
	f.SickS = 40
	for n, trial := range f.Trials {
		trial.Event = results.FailSlowLeaderDisk
		trial.Elections = results.Ptr(int64(n))
		for i := range trial.Clients {
			trial.Clients[i].Latency = &results.FailoverLatency{
				FastMS: results.Ptr(float64(12000 + 100*n)), BeforeMS: results.Ptr(2.0), AfterMS: results.Ptr(float64(3 + n + i)),
			}
		}
	}
	f.Trials[1].Clients[1].Latency.FastMS = nil
	f.Trials[2].Clients[0].Lost = 4
	f.Trials[3].Clients[1].Acked -= 1000
	f.Trials[4].Clients[1].Acked -= 1500
	r := report.NewFailover(f, nil)

	var text bytes.Buffer
	require.NoError(t, r.Text(&text))
	require.Regexp(t, `slow leader disk +probe +5 +12.2 s +12.4 s +2 ms +5 ms +0 to 4\n`, text.String())
	require.Equal(t, [][]string{{"slow leader disk", "5", "111 ms", "never", "8 ms", "25 %", "0 to 4", "4"}}, r.SickHeadlined().Rows[1:])
}

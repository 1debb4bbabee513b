package broker

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/sendtime"
	"rmq/internal/wire/codec"
)

// Proves that only a connection that has asked gets the timing of its sends, and that the metrics count those of all.
func TestSendTimes(t *testing.T) {
	for _, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "flushDiskType="+flush)})
		p := connect(t, b)
		p.ask(request(codec.RequestTimeSends), nil)
		require.Empty(t, connect(t, b).ask(sendRequest("T", 0, "x"), nil).Body)

		var timing sendtime.Timing
		sent := sendtime.Now()
		require.True(t, timing.Parse(p.ask(sendRequest("T", 0, "x"), nil).Body))
		require.GreaterOrEqual(t, timing.Began, sent)
		require.LessOrEqual(t, timing.Began+timing.Parts.Total(), sendtime.Now())
		require.Zero(t, timing.Parts[sendtime.Replica])
		if flush == "ASYNC_FLUSH" {
			require.Zero(t, timing.Parts[sendtime.Sync])
		}
		page := scraped(b)
		for part := range sendtime.NumParts {
			require.Regexp(t, `\nrmq_send_part_seconds_count{[^}]*part="`+part.String()+`"[^}]*} 2\n`, page)
		}
	}
}

// Proves that a broker reports a new segment, once.
func TestSendEvents(t *testing.T) {
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir(), "mappedFileSizeCommitLog=1048576")}))
	var report sendtime.Report
	rolled := func() bool {
		req := request(codec.RequestGetSendEvents)
		codec.EncodeExt(req, report.Next)
		report = sendtime.Report{}
		p.ask(req, &report)
		return slices.ContainsFunc(report.Events, func(e sendtime.Event) bool {
			return e.Kind == sendtime.EventRoll && strings.HasPrefix(e.Detail, "segment 1048576")
		})
	}
	require.False(t, rolled())
	for range 12 {
		p.send("T", 0, strings.Repeat("x", 100<<10))
	}
	require.True(t, rolled())
	require.True(t, report.Leads)
	require.False(t, rolled())
}

package trace

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine/storetool"
	"rmq/internal/disk/format"
	"rmq/internal/lab/migration"
	"rmq/internal/measure/traffic"
	"rmq/message"
)

// Apache's stores have delayed, timed, transactional and retried messages. Each is one row, with its size.
// A producer gives each message a key, which the broker's copies repeat.
func TestEachMessageOnce(t *testing.T) {
	archives, err := filepath.Glob("../../../../internal/lab/migration/testdata/*.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		dir, _ := migration.Unpack(t, archive)
		store := storetool.Options{Dir: dir}
		var want []string
		seen := map[string]bool{"": true}
		_, err := storetool.Scan(t.Context(), store, time.Time{}, time.Time{}, func(r *message.Record) error {
			key := string(r.Properties.Get(message.PropUniqKey))
			if !seen[key] && r.Properties.Get(message.PropTimerRecall) == nil && !strings.Contains(string(r.Bytes()), "REVIVE_LOG") {
				want = append(want, fmt.Sprint(len(r.Body)))
			}
			seen[key] = true
			return nil
		})
		require.NoError(t, err)

		var csv strings.Builder
		report, err := Write(t.Context(), &csv, store, time.Time{}, time.Time{})
		require.NoError(t, err)
		require.Positive(t, report.BrokerRecords)
		var sizes []string
		for _, row := range strings.Fields(csv.String())[1:] {
			sizes = append(sizes, strings.Split(row, ",")[1])
		}
		require.Equal(t, want, sizes, archive)
	}
}

func record(topic string, queue int32, pairs ...string) *message.Record {
	r := &message.Record{Topic: []byte(topic), QueueID: queue, Body: []byte("abc")}
	for i := 0; i < len(pairs); i += 2 {
		r.Properties = message.AppendProperty(r.Properties, pairs[i], pairs[i+1])
	}
	return r
}

// Records that look alike are told apart, and one that waits has the topic and queue of its producer.
func TestSentTo(t *testing.T) {
	bound := func(topic, destination string, more ...string) *message.Record {
		return record(topic, 0, append(more, message.PropRealTopic, destination, message.PropRealQueue, "3")...)
	}
	for name, c := range map[string]struct {
		r    *message.Record
		want string
	}{
		"delayed":        {bound(message.TopicSchedule, "T"), "T/3"},
		"delivered":      {bound("T", "T"), ""},
		"forwarded":      {bound("U", "T"), "U/0"},
		"retry":          {bound(message.TopicSchedule, "%RETRY%g"), ""},
		"timed":          {bound(message.TopicTimer, "T"), "T/3"},
		"rolled":         {bound(message.TopicTimer, "T", "TIMER_ROLL_TIMES", "1"), ""},
		"Apache's timer": {record("T", 0, "TIMER_DEQUEUE_MS", "1"), ""},
		"half":           {bound("RMQ_SYS_TRANS_HALF_TOPIC", "T"), "T/3"},
		"checked":        {bound("RMQ_SYS_TRANS_HALF_TOPIC", "T", "TRANSACTION_CHECK_TIMES", "1"), ""},
		"metadata":       {record(message.TopicTables, 0), ""},
		"lite expiry":    {record("T", format.ExpiryQueue), ""},
		"namespace":      {record("team%T", 1), "team%T/1"},
		"Apache's bench": {record("BenchmarkTest", 1), "BenchmarkTest/1"},
	} {
		got := ""
		if topic, queue, ok := sentTo(c.r); ok {
			got = fmt.Sprintf("%s/%d", topic, queue)
		}
		require.Equal(t, c.want, got, name)
	}
}

// Times never fall: jitter adds no time, and a clock that is set back makes no burst.
func TestTimes(t *testing.T) {
	var csv strings.Builder
	tr := &tracer{rows: traffic.NewWriter(&csv), topics: numbering{}, producers: numbering{}}
	for i, millis := range []int64{90_000, 91_002, 91_001, 91_003, 30_000, 31_000} {
		r := record(fmt.Sprint("T", i%2), 7)
		r.StoreTimestamp = millis
		r.BornHost = []byte{byte(i / 4)}
		require.NoError(t, tr.add(r))
	}
	require.NoError(t, tr.rows.Flush())
	require.Equal(t, []string{traffic.Header, "0,3,0,7,0", "1002,3,1,7,0", "1002,3,0,7,0", "1003,3,1,7,0", "1003,3,0,7,1", "2003,3,1,7,1"},
		strings.Fields(csv.String()))
	require.EqualValues(t, 4, tr.Peak)
	require.Equal(t, time.UnixMilli(91_002), tr.PeakAt)
}

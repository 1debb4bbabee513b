package overview

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/client"
)

// Proves that traces are found by id and by key, put together from several trace messages, and that half of one does no harm.
func TestTraces(t *testing.T) {
	trace := func(stored int64, records ...string) *client.MessageExt {
		for i := range records {
			records[i] = strings.ReplaceAll(records[i], "|", "\x01") + "\x02"
		}
		return &client.MessageExt{BornHost: netip.MustParseAddrPort("10.0.0.7:1"), StoreTime: time.UnixMilli(stored), Body: []byte(strings.Join(records, ""))}
	}
	msgs := []*client.MessageExt{
		trace(3, "SubAfter|R1|M1|5|false|k1 k2|4|1020|G", "SubAfter|R1|M9|5|false|other|4|1020|G"),
		trace(1, "Pub|1000|Region|P|T|M1|Tag|k1 k2|10.0.0.1:10911|6|87|0|OFFSET|true", "Pub|900|Region|P|T|M2|Tag|k2|10.0.0.1:10911|6|87|0|OFFSET|false"),
		trace(2, "SubBefore|1010|Region|G|R1|M1|0|k1 k2", "EndTransaction|1005|Region|P|T|M1|Tag|k1 k2|10.0.0.1:10911|2|TX|COMMIT_MESSAGE|true"),
		trace(4, "SubBefore|2000|Region|A|R2|M1|2|k1 k2", "Pub|", "", "SubAfter"),
	}
	both := Traces(msgs, "k2")
	require.Equal(t, []string{"M2", "M1"}, []string{both[0].ID, both[1].ID}, "the oldest first")
	require.False(t, both[0].Sends[0].OK)
	one := Traces(msgs, "M1")
	require.Len(t, one, 1)
	require.Equal(t, both[1], one[0])
	require.Equal(t, "OFFSET", one[0].Sends[0].OffsetID)
	require.Equal(t, []TracedEnd{{Topic: "T", Group: "P", Host: "10.0.0.7", At: time.UnixMilli(1005), State: "COMMIT_MESSAGE", Checked: true}}, one[0].Ends)
	require.Equal(t, []*TracedAttempt{
		{Group: "A", Host: "10.0.0.7", At: time.UnixMilli(2000), Retry: 2, request: "R2"},
		{Group: "G", Host: "10.0.0.7", At: time.UnixMilli(1010), Took: 5 * time.Millisecond, Done: true, request: "R1"},
	}, one[0].Attempts)
	require.Empty(t, Traces(msgs, "k3"))
}

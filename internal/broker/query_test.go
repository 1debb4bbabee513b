package broker

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/brokertest"
	"rmq/internal/wire/codec"
)

// Proves that a search by key between two times gives the messages of that time, to the millisecond: others of the same second do
// not come along, and do not take the places of those asked for when there is a limit. Nor does one that has the key twice, or another key
// with the same hash.
func TestQueryByKeyIsExact(t *testing.T) {
	clock := brokertest.NewClock()
	p := connect(t, startBroker(t, Options{Settings: settings(t, t.TempDir()), Clock: clock.Now}))
	var at []int64
	for i := range 12 {
		clock.Advance(20 * time.Millisecond)
		at = append(at, clock.Now().UnixMilli())
		p.send("T", 0, strconv.Itoa(i), "KEYS", "Aa x Aa", "UNIQ_KEY", "U"+strconv.Itoa(i))
		p.send("T", 0, "other", "KEYS", "BB")
	}
	p.dispatched()
	for _, c := range []struct {
		from, to int64
		most     int
		want     []string
	}{
		{at[4], at[7], 32, []string{"4", "5", "6", "7"}},
		{at[4], at[7], 2, []string{"6", "7"}},
		{at[0], at[0], 1, []string{"0"}},
		{0, at[11], 3, []string{"9", "10", "11"}},
		{at[4] + 1, at[5] - 1, 32, nil},
	} {
		resp := p.call(request(codec.RequestQueryMessage, "topic", "T", "key", "Aa", "maxNum", strconv.Itoa(c.most),
			"beginTimestamp", strconv.FormatInt(c.from, 10), "endTimestamp", strconv.FormatInt(c.to, 10)))
		var got []string
		for _, r := range parseRecords(t, resp.Body) {
			got = append(got, string(r.Body))
		}
		require.Equal(t, c.want, got, "%+v", c)
	}
}

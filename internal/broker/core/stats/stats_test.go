package stats

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/memory"
	"rmq/internal/broker/brokertest"
)

// Windows of a meter begin where they should, rest costs nothing, and rates are over the time that there is.
func TestStats(t *testing.T) {
	clock := brokertest.NewClock()
	s := New(clock.Now, memory.NewBudget(0, nil, nil))
	topic := s.Topic([]byte("T"))
	run := func(seconds int, each func()) {
		for range seconds {
			each()
			clock.Advance(time.Second)
			s.Sample()
		}
	}
	_, _, _, ok := s.View("TOPIC_PUT_NUMS", "U")
	require.False(t, ok)
	run(30, func() { s.Sent(topic, 2, 100, 3*time.Millisecond) })
	minute, hour, day, ok := s.View("TOPIC_PUT_NUMS", "T")
	require.True(t, ok)
	require.Equal(t, Stat{Sum: 60, TPS: 2, AvgPT: 2}, minute)
	require.Equal(t, minute, hour)
	require.Equal(t, minute, day)
	require.Equal(t, "2.0 2.0 2.0", s.RateText(func(r RateSample) int64 { return r.Put }))
	run(120, func() { s.Sent(topic, 1, 100, 30*time.Millisecond) })
	minute, _, _, _ = s.View("TOPIC_PUT_SIZE", "T")
	require.Equal(t, Stat{Sum: 6000, TPS: 100, AvgPT: 100}, minute)
	require.Equal(t, "1.0 1.0 1.2", s.RateText(func(r RateSample) int64 { return r.Put }))
	run(3600, func() { s.Sent(topic, 1, 100, time.Millisecond) })
	_, hour, day, _ = s.View("TOPIC_PUT_NUMS", "T")
	require.InDelta(t, 3600, hour.Sum, 601)
	require.InDelta(t, 1, hour.TPS, 0.01)
	require.Positive(t, day.Sum)
	require.Contains(t, s.PutTook.Shown().String(), "[0~10ms]:60 [10~50ms]:0 ", "the last minute: exporters read it as a 32-bit number")
	require.InDelta(t, 10, s.PutTook.Shown().Quantile(0.99), 10)
	run(4*3600, func() {})
	minute, hour, _, _ = s.View("TOPIC_PUT_NUMS", "T")
	require.Zero(t, minute)
	require.Zero(t, hour)
	require.Len(t, topic.Put.minute, 1)
	require.Contains(t, s.PutTook.Shown().String(), "[0~10ms]:0 ")

	g := s.Group([]byte("G"), []byte("T"))
	s.Pulled(g, 3, 5, 500, 7*time.Millisecond)
	run(10, func() {})
	minute, _, _, ok = s.View("GROUP_GET_NUMS", "T@G")
	require.True(t, ok)
	require.EqualValues(t, 5, minute.Sum)
	minute, _, _, ok = s.View("GROUP_GET_LATENCY", "3@T@G")
	require.True(t, ok)
	require.EqualValues(t, 7, minute.Sum)
	for _, missing := range [][2]string{{"GROUP_GET_LATENCY", "4@T@G"}, {"GROUP_GET_NUMS", "T@H"}, {"SNDBCK_PUT_NUMS", "T@G"}, {"NOPE", "T@G"}, {"GROUP_GET_LATENCY", "x"}} {
		_, _, _, ok = s.View(missing[0], missing[1])
		require.False(t, ok, missing)
	}
	s.Topics.Remove("T")
	s.RemoveGroups(func(topic, _ string) bool { return topic == "T" })
	require.Zero(t, s.Topics.Len()+s.Groups.Len())
}

// The counts of a day begin at midnight.
func TestStatsMidnight(t *testing.T) {
	clock := brokertest.NewClock()
	s := New(clock.Now, memory.NewBudget(0, nil, nil))
	topic := s.Topic([]byte("T"))
	day := func() {
		clock.Advance(24 * time.Hour)
		s.Sample()
	}
	s.Sent(topic, 5, 1, 0)
	day()
	s.Sent(topic, 2, 1, 0)
	day()
	s.Sent(topic, 1, 1, 0)
	s.Sample()
	require.Equal(t, []int64{5, 7, 8}, []int64{s.Morning.PutBefore, s.Morning.Put, s.Put.Nums()})
}

// Sizes as Apache writes them.
func TestHumanBytes(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1536: "1.5 KiB", 5 << 20: "5.0 MiB", 3 << 40: "3.0 TiB"} {
		require.Equal(t, want, HumanBytes(n))
	}
}

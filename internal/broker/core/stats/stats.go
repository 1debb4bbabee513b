package stats

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/memory"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/shardmap"
)

// StatsPeriod is the time between two samples of rates. Meters take every 10th.
const StatsPeriod = time.Second

// BrokerStats counts what goes through a broker (org.apache.rocketmq.store.stats.BrokerStatsManager and
// org.apache.rocketmq.store.StoreStatsService). Counting takes no lock and allocates nothing for topics
// and groups that were seen before. Safe for concurrent use.
type BrokerStats struct {
	Boot time.Time

	clock  func() time.Time
	budget *memory.Budget
	spare  GroupStats // counts for the groups that have no memory for statistics
	Topics *shardmap.Map[TopicStats]
	Groups *shardmap.Map[GroupStats] // by topic@group
	Put    Meter                     // BROKER_PUT_NUMS
	Get    Meter                     // BROKER_GET_NUMS

	found       atomic.Int64 // pulls that found messages
	miss        atomic.Int64 // pulls that found none
	Transferred atomic.Int64 // messages pulled, except by tools
	Failed      atomic.Int64 // sends that were not stored
	PutTook     latencyBuckets
	GetMax      atomic.Int64 // nanoseconds
	SendTook    *Histogram
	PullTook    *Histogram

	Mu      sync.Mutex
	ticks   int64                                          // calls of sample
	rates   []RateSample                                   // one a second, oldest first
	day     int                                            // of the year, at the last sample
	Morning struct{ Put, PutBefore, Get, GetBefore int64 } // totals at the start of today and of yesterday
}

// TopicStats counts what was sent to a topic.
type TopicStats struct {
	Put   Meter
	Sizes Histogram
}

// GroupStats counts what a group got from a topic.
type GroupStats struct {
	Get      Meter
	SendBack Meter
	DLQ      Meter

	looks  bool                  // the group of tools, whose reads do not count as consumption
	queues shardmap.Slots[Meter] // time from request to answer, milliseconds
}

// New returns the statistics of a broker that starts now.
func New(clock func() time.Time, budget *memory.Budget) *BrokerStats {
	now := clock()
	s := &BrokerStats{
		Boot:     now,
		clock:    clock,
		budget:   budget,
		Topics:   shardmap.New[TopicStats](),
		Groups:   shardmap.New[GroupStats](),
		day:      now.YearDay(),
		SendTook: NewHistogram(RPCBounds),
		PullTook: NewHistogram(RPCBounds),
	}
	s.Sample()
	return s
}

// Topic returns the counters of sends to a topic.
func (s *BrokerStats) Topic(topic []byte) *TopicStats {
	if t, ok := s.Topics.GetBytes(topic); ok {
		return t
	}
	return s.Topics.GetOrMake(string(topic), func() *TopicStats {
		t := &TopicStats{
			Sizes: Histogram{bounds: sizeBounds},
		}
		t.Put.start(s.clock())
		return t
	})
}

// Group returns the counters of pulls of a group from a topic.
func (s *BrokerStats) Group(group, topic []byte) *GroupStats {
	var buf [512]byte
	key := append(buf[:0], topic...)
	key = append(key, names.TopicGroupSeparator...)
	key = append(key, group...)
	if g, ok := s.Groups.GetBytes(key); ok {
		return g
	}
	if !s.budget.Fits(memory.Rates) && string(group) != names.ToolsGroup {
		return &s.spare
	}
	return s.Groups.GetOrMake(string(key), func() *GroupStats {
		s.budget.Charge(memory.Rates, 1)
		g := &GroupStats{looks: string(group) == names.ToolsGroup}
		g.meters(func(m *Meter) {
			m.start(s.clock())
		})
		return g
	})
}

// Sent counts one send that was stored: its messages, their bytes in the log, and the time that it took.
func (s *BrokerStats) Sent(t *TopicStats, messages, bytes int64, took time.Duration) {
	t.Put.Add(messages, bytes)
	t.Sizes.Add(bytes/max(messages, 1), messages)
	s.Put.Add(messages, bytes)
	s.PutTook.add(took)
	s.SendTook.Add(int64(took), 1)
}

// SendFailed counts a send that was not stored.
func (s *BrokerStats) SendFailed() {
	s.Failed.Add(1)
}

// Pulled counts one pull that found messages.
func (s *BrokerStats) Pulled(g *GroupStats, queueID int32, messages, bytes int64, took time.Duration) {
	g.Get.Add(messages, bytes)
	s.found.Add(1)
	if !g.looks {
		s.Get.Add(messages, bytes)
		s.Transferred.Add(messages)
	}
	s.PullTook.Add(int64(took), 1)
	storeMax(&s.GetMax, int64(took))
	if q := s.queue(g, queueID); q != nil {
		q.Add(took.Milliseconds(), 0)
	}
}

// PullMissed counts one pull that found nothing.
func (s *BrokerStats) PullMissed(took time.Duration) {
	s.miss.Add(1)
	storeMax(&s.GetMax, int64(took))
}

// storeMax raises a to v, unless it is greater already.
func storeMax(a *atomic.Int64, v int64) {
	for {
		old := a.Load()
		if v <= old || a.CompareAndSwap(old, v) {
			return
		}
	}
}

// queue returns the meter of a queue, and creates it if there is memory. It returns nil for an invalid id.
func (s *BrokerStats) queue(g *GroupStats, id int32) *Meter {
	if m := g.queues.At(id); m != nil || id < 0 || id >= names.MaxQueueID || !s.budget.Fits(memory.QueueRates) || g == &s.spare {
		return m
	}
	return g.queues.Make(id, func() *Meter {
		s.budget.Charge(memory.QueueRates, 1)
		m := &Meter{}
		m.start(s.clock())
		return m
	})
}

// Count adds the statistics of groups to a bill. Those of a topic are in its price.
func (s *BrokerStats) Count(b *memory.Bill) {
	s.Groups.Each(func(_ string, g *GroupStats) bool {
		b.Add(memory.Rates, 1)
		b.Add(memory.QueueRates, g.queues.Len())
		return true
	})
}

// Shed drops the statistics of the groups that were idle for a minute, and the times by queue of the others, which few tools
// show. It reports whether there were any.
func (s *BrokerStats) Shed() (some bool) {
	now := s.clock()
	s.Groups.Each(func(key string, g *GroupStats) bool {
		some = some || g.queues.Len() > 0
		g.queues.Clear()
		idle := true
		g.meters(func(m *Meter) {
			minute, _, _ := m.View(now, false)
			idle = idle && minute.Sum == 0
		})
		some = idle && s.Groups.Remove(key) || some
		return true
	})
	return some
}

// meters calls f with each meter of the group.
func (g *GroupStats) meters(f func(*Meter)) {
	f(&g.Get)
	f(&g.SendBack)
	f(&g.DLQ)
	for _, q := range g.queues.All() {
		f(q)
	}
}

// RemoveGroup forgets a group.
func (s *BrokerStats) RemoveGroup(group string) {
	s.RemoveGroups(func(_, g string) bool {
		return g == group
	})
}

// RemoveGroups forgets the counters of each pair of topic and group for which match returns true.
func (s *BrokerStats) RemoveGroups(match func(topic, group string) bool) {
	s.Groups.Each(func(key string, _ *GroupStats) bool {
		topic, group, _ := strings.Cut(key, names.TopicGroupSeparator)
		if match(topic, group) {
			s.Groups.Remove(key)
		}
		return true
	})
}

// meter finds a meter by the names that tools use. sizes reports whether the name means its bytes. ok is false if
// nothing was ever counted there.
func (s *BrokerStats) meter(name, key string) (m *Meter, sizes, ok bool) {
	var t *TopicStats
	var g *GroupStats
	switch name {
	case "BROKER_PUT_NUMS":
		return &s.Put, false, true
	case "BROKER_GET_NUMS":
		return &s.Get, false, true
	case "TOPIC_PUT_NUMS", "TOPIC_PUT_SIZE":
		if t, ok = s.Topics.Get(key); ok {
			return &t.Put, name == "TOPIC_PUT_SIZE", true
		}
		return nil, false, false
	case "GROUP_GET_LATENCY":
		// The key is queue@topic@group.
		queue, rest, _ := strings.Cut(key, names.TopicGroupSeparator)
		id, err := strconv.ParseInt(queue, 10, 32)
		g, ok = s.Groups.Get(rest)
		if err != nil || !ok {
			return nil, false, false
		}
		m = g.queues.At(int32(id))
		return m, false, m != nil
	}

	if g, ok = s.Groups.Get(key); !ok {
		return nil, false, false
	}
	switch name {
	case "GROUP_GET_NUMS", "GROUP_GET_SIZE":
		m = &g.Get
	case "SNDBCK_PUT_NUMS":
		m = &g.SendBack
	case "DLQ_PUT_NUMS":
		m = &g.DLQ
	default:
		return nil, false, false
	}
	// In Apache a meter exists only from its first use on, and the answer shows that.
	return m, name == "GROUP_GET_SIZE", m.Calls.Load() > 0
}

// View returns the answer to VIEW_BROKER_STATS_DATA: the last minute, hour and day of a meter.
func (s *BrokerStats) View(name, key string) (minute, hour, day Stat, ok bool) {
	m, sizes, ok := s.meter(name, key)
	if !ok {
		return minute, hour, day, false
	}
	minute, hour, day = m.View(s.clock(), sizes)
	return minute, hour, day, true
}

// TPS returns the messages a second over the last minute, for one of the counts of View.
func (s *BrokerStats) TPS(name, key string) float64 {
	minute, _, _, _ := s.View(name, key)
	return minute.TPS
}

// Sample is called once a second.
func (s *BrokerStats) Sample() {
	now := s.clock()
	s.Mu.Lock()
	tick := s.ticks
	s.ticks++
	s.addRates(now)
	s.Mu.Unlock()

	if tick%60 == 59 {
		s.PutTook.turn()
	}
	if tick%10 != 0 {
		return
	}

	take := func(m *Meter) {
		m.sample(tick/10, now)
	}
	take(&s.Put)
	take(&s.Get)
	s.Topics.Each(func(_ string, t *TopicStats) bool {
		take(&t.Put)
		return true
	})
	s.Groups.Each(func(_ string, g *GroupStats) bool {
		g.meters(take)
		return true
	})
}

// RateSample has the totals at one moment.
type RateSample struct {
	at                            time.Time
	Put, Found, Miss, Transferred int64
}

const rateSamples = 601 // ten minutes

// addRates takes a sample of the totals. When the day changes, it also saves them in s.morning. Called with mu held.
func (s *BrokerStats) addRates(now time.Time) {
	if len(s.rates) == rateSamples {
		s.rates = slices.Delete(s.rates, 0, 1)
	}
	s.rates = append(s.rates, RateSample{
		at:          now,
		Put:         s.Put.nums.Load(),
		Found:       s.found.Load(),
		Miss:        s.miss.Load(),
		Transferred: s.Transferred.Load(),
	})

	if now.YearDay() == s.day {
		return
	}
	s.day = now.YearDay()
	s.Morning.PutBefore = s.Morning.Put
	s.Morning.Put = s.Put.nums.Load()
	s.Morning.GetBefore = s.Morning.Get
	s.Morning.Get = s.Transferred.Load()
}

// RateText returns a rate over 10, 60 and 600 seconds, separated by spaces as tools expect.
func (s *BrokerStats) RateText(of func(r RateSample) int64) string {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	var b []byte
	last := s.rates[len(s.rates)-1]
	for i, seconds := range []int{10, 60, 600} {
		if i > 0 {
			b = append(b, ' ')
		}
		first := s.rates[max(0, len(s.rates)-1-seconds)]
		var rate float64
		took := last.at.Sub(first.at).Seconds()
		if took > 0 {
			rate = float64(of(last)-of(first)) / took
		}
		b = append(b, JavaDouble(rate)...)
	}
	return string(b)
}

// JavaDouble writes a number as Double.toString does for common magnitudes: always with a point.
func JavaDouble(f float64) string {
	t := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(t, ".") {
		t += ".0"
	}
	return t
}

// latencyBuckets is the distribution of put times that Apache shows. It covers the last whole minute, because tools
// read the counts as 32-bit numbers.
type latencyBuckets struct {
	counts [13]atomic.Int64
	Max    atomic.Int64 // nanoseconds
	recent atomic.Int64 // max since the last turn

	mu     sync.Mutex
	before [13]int64  // counts at the last turn
	minute *latencies // the last whole one; nil during the first
}

// latencies are the put times of a minute.
type latencies struct {
	counts [13]int64
	max    time.Duration
}

// turn ends a minute.
func (l *latencyBuckets) turn() {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.since()
	for i := range l.before {
		l.before[i] += m.counts[i]
	}
	l.recent.Store(0)
	l.minute = m
}

// since returns the counts since the last turn. Called with mu held.
func (l *latencyBuckets) since() *latencies {
	m := &latencies{max: time.Duration(l.recent.Load())}
	for i := range l.counts {
		m.counts[i] = l.counts[i].Load() - l.before[i]
	}
	return m
}

// Shown returns the last whole minute, or the first minute so far.
func (l *latencyBuckets) Shown() *latencies {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.minute != nil {
		return l.minute
	}
	return l.since()
}

// latencyBounds are the upper bounds of all buckets but the last.
var latencyBounds = [...]time.Duration{
	0, 10 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second, 10 * time.Second,
}

// latencyNames are the labels of the buckets in Apache's output.
var latencyNames = [...]string{
	"[<=0ms]", "[0~10ms]", "[10~50ms]", "[50~100ms]", "[100~200ms]", "[200~500ms]", "[500ms~1s]",
	"[1~2s]", "[2~3s]", "[3~4s]", "[4~5s]", "[5~10s]", "[10s~]",
}

// add counts a time. The buckets take whole milliseconds, as in Apache.
func (l *latencyBuckets) add(d time.Duration) {
	storeMax(&l.Max, int64(d))
	storeMax(&l.recent, int64(d))
	d = d.Truncate(time.Millisecond)
	i := 0
	for i < len(latencyBounds) && d > 0 && d >= latencyBounds[i] {
		i++
	}
	l.counts[i].Add(1)
}

func (l *latencies) String() string {
	var b strings.Builder
	for i, name := range latencyNames {
		if i > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%s:%d", name, l.counts[i])
	}
	return b.String()
}

// Quantile returns a time in milliseconds that the share q of the puts did not exceed: the upper bound of its bucket,
// or the longest time.
func (l *latencies) Quantile(q float64) float64 {
	var total int64
	for i := range l.counts {
		total += l.counts[i]
	}

	longest := l.max
	var seen int64
	for i := range l.counts {
		seen += l.counts[i]
		reached := seen > 0 && float64(seen) >= q*float64(total)
		if reached && i < len(latencyBounds) {
			bound := latencyBounds[i]
			if i == 0 {
				bound = time.Millisecond // the first bucket has all times below that
			}
			return min(bound, longest).Seconds() * 1000
		}
	}
	return longest.Seconds() * 1000
}

// HumanBytes writes a size with the units of org.apache.rocketmq.common.MixAll.humanReadableByteCount.
func HumanBytes(n int64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	f := float64(n)
	prefix := 0
	for f >= unit && prefix < len("KMGTPE") {
		f /= unit
		prefix++
	}
	return fmt.Sprintf("%.1f %ciB", f, "KMGTPE"[prefix-1])
}

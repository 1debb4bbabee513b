package progress

import (
	"strconv"
	"sync"
	"time"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
)

// The lag of groups.
var (
	descLag = metrics.Desc("rocketmq_consumer_lag_messages",
		"Messages not yet consumed.",
		"consumer_group", "topic", "is_retry", "is_system")
	descLagLatency = metrics.DescIn("milliseconds", "rocketmq_consumer_lag_latency",
		"Age in milliseconds of the first message not yet consumed.",
		"consumer_group", "topic", "is_retry", "is_system")
	descInflight = metrics.Desc("rocketmq_consumer_inflight_messages",
		"Messages pulled and not yet consumed.",
		"consumer_group", "topic", "is_retry", "is_system")
	descQueueing = metrics.DescIn("milliseconds", "rocketmq_consumer_queueing_latency",
		"Age in milliseconds of the first message not yet pulled.",
		"consumer_group", "topic", "is_retry", "is_system")
	descReady = metrics.Desc("rocketmq_consumer_ready_messages",
		"Messages not yet pulled.",
		"consumer_group", "topic", "is_retry", "is_system")
)

// Collect emits the lag of each group in each topic that it consumes. If that would make more than MaxSeries series, it
// collects one sum for each group.
func (svc *Service) Collect(m metrics.Scrape) {
	type groupTopic struct{ group, topic string }
	now := svc.StoreClock.Now().UnixMilli()
	var pairs []groupTopic
	svc.EachConsumed(func(group, topic string) bool {
		pairs = append(pairs, groupTopic{group, topic})
		return true
	})

	lags := map[groupTopic]groupLag{}
	for _, pair := range pairs {
		series := pair
		if len(pairs) > m.MaxSeries {
			series.topic = metrics.AllLabel
		}
		// Even the groups may be too many. Those beyond the limit are left out.
		sum, ok := lags[series]
		if ok || len(lags) < m.MaxSeries {
			lags[series] = svc.addLag(sum, pair.group, pair.topic)
		}
	}

	for s, l := range lags {
		retry := strconv.FormatBool(names.IsRetryTopic(s.topic))
		system := svc.meta.SystemLabel(s.group, s.topic)
		labels := []string{s.group, s.topic, retry, system}
		m.Gauge(descLag, float64(l.behind), labels...)
		m.Gauge(descInflight, float64(l.behind-l.ready), labels...)
		m.Gauge(descReady, float64(l.ready), labels...)
		m.Gauge(descLagLatency, metrics.Age(now, l.firstBehind), labels...)
		m.Gauge(descQueueing, metrics.Age(now, l.firstReady), labels...)
	}
}

// storeTimes remembers the times at which groups have stopped. The store reads a whole message to check its time, and a scrape
// would do so for each group. It forgets all now and then, since a log may be truncated.
type storeTimes struct {
	mu    sync.Mutex
	known map[msgstore.Queued]int64
	since time.Time
}

func (s *storeTimes) of(svc *Service, at msgstore.Queued) int64 {
	const most, life = 4096, time.Minute
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.known) >= most || time.Since(s.since) > life {
		s.known = map[msgstore.Queued]int64{}
		s.since = time.Now()
	}
	if s.known[at] == 0 {
		s.known[at] = svc.StoreTimeFrom(at.Topic, at.Queue, at.Offset)
	}
	return s.known[at]
}

// groupLag is the lag of a group in a topic.
type groupLag struct {
	behind      int64 // messages not yet consumed
	ready       int64 // messages not yet pulled
	firstBehind int64 // the store time of the oldest message not yet consumed, in Unix milliseconds; 0: none
	firstReady  int64 // the same for the oldest message not yet pulled
}

// addLag returns l with the lag of a group in one more topic.
func (svc *Service) addLag(l groupLag, group, topic string) groupLag {
	// earlier lowers *t to at. For both, 0 means that there is no time.
	earlier := func(t *int64, at int64) {
		if at <= 0 {
			return
		}
		if *t == 0 || at < *t {
			*t = at
		}
	}

	c := svc.meta.Topics.Get(topic)
	if c == nil {
		return l // the topic has just been deleted
	}
	for id := range c.ReadQueueNums {
		at := svc.ProgressOf(group, topic, id)
		if at.End > at.Next {
			l.behind += at.End - at.Next
			earlier(&l.firstBehind, svc.times.of(svc, msgstore.Queued{Topic: topic, Queue: id, Offset: at.Oldest}))
		}
		if at.End > at.Pulled {
			l.ready += at.End - at.Pulled
			earlier(&l.firstReady, svc.times.of(svc, msgstore.Queued{Topic: topic, Queue: id, Offset: at.Waiting}))
		}
	}
	return l
}

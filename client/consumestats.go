package client

import (
	"sync"
	"time"

	"rmq/internal/wire/codec"
)

// consumeStats counts what a consumer does per topic, over the last minute or so
// (org.apache.rocketmq.client.stat.ConsumerStatsManager). The zero value is ready; safe for concurrent use.
type consumeStats struct {
	mu     sync.Mutex
	topics map[string]*topicStats
}

// statsWindow is the length of one count. Figures add up the current window and the one before.
const statsWindow = 30 * time.Second

// topicStats has the counts of one topic. consumeStats.mu guards it.
type topicStats struct {
	since  time.Time // start of the current window
	now    counts    // of the current window
	last   counts    // of the previous window
	failed int64     // messages, in all windows
}

// counts are the totals of one window.
type counts struct {
	pulls    int64 // requests
	pulled   int64 // messages
	calls    int64 // calls of the handler
	ok       int64 // messages
	failed   int64 // messages
	pullTime time.Duration
	callTime time.Duration
}

// note calls f, under mu, with the up-to-date stats of a topic.
func (s *consumeStats) note(topic string, now time.Time, f func(*topicStats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.topics == nil {
		s.topics = map[string]*topicStats{}
	}
	t := s.topics[topic]
	if t == nil {
		t = &topicStats{since: now}
		s.topics[topic] = t
	}
	t.turn(now)
	f(t)
}

// turn begins a new window if the current one is over.
func (t *topicStats) turn(now time.Time) {
	switch age := now.Sub(t.since); {
	case age >= 2*statsWindow:
		t.last = counts{}
		t.now = counts{}
		t.since = now
	case age >= statsWindow:
		t.last = t.now
		t.now = counts{}
		t.since = t.since.Add(statsWindow)
	}
}

// pulled counts one pull and the messages that it brought.
func (s *consumeStats) pulled(topic string, messages int, took time.Duration, now time.Time) {
	s.note(topic, now, func(t *topicStats) {
		t.now.pulls++
		t.now.pulled += int64(messages)
		t.now.pullTime += took
	})
}

// consumed counts one call of the handler. If err is not nil, all of its messages count as failed.
func (s *consumeStats) consumed(topic string, messages int, took time.Duration, err error, now time.Time) {
	s.note(topic, now, func(t *topicStats) {
		t.now.calls++
		t.now.callTime += took
		if err == nil {
			t.now.ok += int64(messages)
			return
		}
		t.now.failed += int64(messages)
		t.failed += int64(messages)
	})
}

// table returns the rates for GET_CONSUMER_RUNNING_INFO.
func (s *consumeStats) table(now time.Time) map[string]codec.ConsumeStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]codec.ConsumeStatus{}
	for topic, t := range s.topics {
		t.turn(now)
		window := max(statsWindow+now.Sub(t.since), time.Second).Seconds()
		out[topic] = codec.ConsumeStatus{
			PullRT:            average(t.last.pullTime+t.now.pullTime, t.last.pulls+t.now.pulls),
			PullTPS:           float64(t.last.pulled+t.now.pulled) / window,
			ConsumeRT:         average(t.last.callTime+t.now.callTime, t.last.calls+t.now.calls),
			ConsumeOKTPS:      float64(t.last.ok+t.now.ok) / window,
			ConsumeFailedTPS:  float64(t.last.failed+t.now.failed) / window,
			ConsumeFailedMsgs: t.failed,
		}
	}
	return out
}

// average returns total/n in milliseconds, or 0 if n is 0.
func average(total time.Duration, n int64) float64 {
	if n == 0 {
		return 0
	}
	return float64(total) / float64(time.Millisecond) / float64(n)
}

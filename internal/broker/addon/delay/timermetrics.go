package delay

import (
	"fmt"
	"strconv"

	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/stats"
	"rmq/message"
)

// Timed messages.
var (
	descTiming = metrics.Desc("rocketmq_timing_messages",
		"Messages that wait for their time.",
		"storage_type", "storage_medium", "topic")
	descTimerIn = metrics.Desc("rocketmq_timer_enqueue_total",
		"Messages that began to wait for their time.",
		"storage_type", "storage_medium", "topic")
	descTimerOut = metrics.Desc("rocketmq_timer_dequeue_total",
		"Messages that ceased to wait for their time.",
		"storage_type", "storage_medium", "topic")
	descTimerUnread = metrics.Desc("rocketmq_timer_enqueue_lag",
		"Timed messages that the timer has not read yet.",
		"storage_type", "storage_medium")
	descTimerBehind = metrics.DescIn("milliseconds", "rocketmq_timer_enqueue_latency",
		"Milliseconds since the first of them was stored.",
		"storage_type", "storage_medium")
	descTimerWaiting = metrics.Desc("rocketmq_timer_dequeue_lag",
		"Messages of all topics that wait for their time.",
		"storage_type", "storage_medium")
	descTimerAhead = metrics.Desc("rocketmq_timer_message_snapshot",
		"Messages that are due within so many seconds, without those of the next lower bound.",
		"storage_type", "storage_medium", "timer_bound_s")
	descTimerLate = metrics.DescIn("milliseconds", "rocketmq_timer_dequeue_latency",
		"Milliseconds for which the next timed message has been due.",
		"storage_type", "storage_medium")
	descDelayLatency = metrics.Desc("rocketmq_delay_message_latency",
		"Milliseconds between the time that a message was sent for and its delivery.")
)

// Collect emits the numbers of timed messages, and how far the timer is behind.
func (svc *Service) Collect(m metrics.Scrape) {
	p := svc.Timer.Progress()
	waiting := int64(0)
	for topic, n := range p.Waiting {
		m.Gauge(descTiming, float64(n), "local", "disk", topic)
		waiting += n
	}
	m.Gauge(descTimerWaiting, float64(waiting), "local", "disk")
	// A scrape must not wait for the bucket. Waiting messages stay there only until they are written again.
	if svc.store.Tier == nil || !svc.store.Cold(message.TopicTimer, 0, svc.Timer.State().Low) {
		for i, n := range svc.Timer.Ahead() {
			seconds := int(timer.AheadBounds[i].Seconds())
			m.Gauge(descTimerAhead, float64(n), "local", "disk", strconv.Itoa(seconds))
		}
	}

	n := 0
	for topic, c := range p.Totals {
		// Emit 0 for a topic whose last timed message has gone, or a dashboard would show a gap.
		if _, waits := p.Waiting[topic]; !waits {
			m.Gauge(descTiming, 0, "local", "disk", topic)
		}
		m.Counter(descTimerIn, c.In, "local", "disk", topic)
		m.Counter(descTimerOut, c.Out, "local", "disk", topic)
		n++
		if n == m.MaxSeries {
			break
		}
	}

	m.Gauge(descTimerUnread, float64(p.Unread), "local", "disk")
	behind := int64(0)
	switch {
	case p.Unread == 0:
	case svc.store.Cold(message.TopicTimer, 0, p.Read):
		behind = svc.store.Tier.TimeNear(message.TopicTimer, 0, p.Read)
	default:
		behind = svc.store.StoreTimeOr(message.TopicTimer, 0, p.Read, 0)
	}
	now := svc.Clock().UnixMilli()
	m.Gauge(descTimerBehind, metrics.Age(now, behind), "local", "disk")
	m.Gauge(descTimerLate, float64(p.Late.Milliseconds()), "local", "disk")
	m.Show(svc.timerLate.Metric(descDelayLatency, stats.NanosPerMilli))
}

// Describe implements [feature.Feature].
func (svc *Service) Describe(t map[string]string) {
	timed := svc.Timer.Progress()
	waiting := int64(0)
	for _, n := range timed.Waiting {
		waiting += n
	}
	t["timerReadBehind"] = strconv.FormatInt(int64(timed.Late.Seconds()), 10)
	t["timerOffsetBehind"] = strconv.FormatInt(timed.Unread, 10)
	t["timerCongestNum"] = strconv.FormatInt(waiting, 10)
	t["timerEnqueueTps"] = fmt.Sprintf("%.1f", timed.InRate)
	t["timerDequeueTps"] = fmt.Sprintf("%.1f", timed.OutRate)

	for level, at := range svc.Schedule.Progress() {
		key := "scheduleMessageOffset_" + strconv.Itoa(level)
		t[key] = fmt.Sprintf("%d,%d", at[0], at[1])
	}
}

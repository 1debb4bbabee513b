package receive

import "rmq/internal/broker/core/metrics"

// Lite topics.
var (
	descLiteTopics = metrics.Desc("rmq_lite_topics", "Lite topics of a parent topic.", "topic")
	descLiteBehind = metrics.Desc("rmq_lite_index_behind_messages",
		"Messages that the index of lite topics has not read: they cannot be delivered yet.",
		"topic")
	descLiteSubs = metrics.Desc("rmq_lite_subscriptions", "Subscriptions of all consumers to lite topics.")
)

// Collect emits totals for each parent topic.
func (svc *Service) Collect(m metrics.Scrape) {
	parents := *svc.Lites.parents.Load()
	for topic, p := range parents {
		m.Gauge(descLiteTopics, float64(p.Len()), topic)
		m.Gauge(descLiteBehind, float64(p.Behind()), topic)
	}
	if len(parents) > 0 {
		_, n := svc.Lites.subs.Len()
		m.Gauge(descLiteSubs, float64(n))
	}
}

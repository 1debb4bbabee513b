package txn

import (
	"github.com/prometheus/client_golang/prometheus"

	"rmq/internal/broker/addon/txn/transaction"
	"rmq/internal/broker/core/metrics"
)

// Transactions.
var (
	descHalf       = metrics.Desc("rocketmq_half_messages", "Messages of transactions that have not ended.", "topic")
	descCommitted  = metrics.Desc("rocketmq_commit_messages_total", "Messages of transactions that were committed.", "topic")
	descRolledBack = metrics.Desc("rocketmq_rollback_messages_total",
		"Messages of transactions that were rolled back.",
		"topic")
	descFinish = metrics.DescIn("milliseconds", "rocketmq_finish_message_latency",
		"Seconds from the send of a message to the commit of its transaction.",
		"topic")
)

// Collect emits the open and the ended transactions of each topic.
func (svc *Service) Collect(m metrics.Scrape) {
	for topic, c := range svc.Transact.Counts() {
		m.Gauge(descHalf, float64(c.Half), topic)
		m.Counter(descCommitted, c.Committed, topic)
		m.Counter(descRolledBack, c.RolledBack, topic)

		// The buckets of Prometheus are cumulative.
		buckets := map[float64]uint64{}
		var n uint64
		for i, bound := range transaction.LatencyBounds {
			n += uint64(c.Seconds[i])
			buckets[float64(bound)] = n
		}
		count := uint64(c.Committed)
		sum := float64(c.SumSeconds)
		m.Show(prometheus.MustNewConstHistogram(descFinish, count, sum, buckets, topic))
	}
}

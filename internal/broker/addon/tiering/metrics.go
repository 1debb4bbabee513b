package tiering

import (
	"strconv"

	"rmq/internal/broker/core/metrics"
)

var (
	descLossSeconds = metrics.Desc("rmq_tier_loss_seconds",
		"Leader only. A restore from the bucket would lack what was acknowledged in this time before now.")
	descLossBytes = metrics.Desc("rmq_tier_loss_bytes",
		"Leader only. Bytes of the log that a restore from the bucket would lack.")
	descBehind = metrics.Desc("rmq_tier_behind_bytes",
		"Bytes of the log that are not uploaded. Retention does not remove them.")
	descStored = metrics.Desc("rmq_tier_stored_bytes",
		"Bytes of messages in the bucket, with their indexes.")
	descFailures = metrics.Desc("rmq_tier_failures_total",
		"Uploads, reads and deletions in the bucket that failed and are repeated.")
	descTwin = metrics.Desc("rmq_tier_twin",
		"1 while a copy of this store has heads in the bucket, so that nothing is deleted there.")
	descRequests = metrics.Desc("rmq_tier_requests_total",
		"Requests to the bucket; a listing counts once.", "method")
	descTransferred = metrics.Desc("rmq_tier_transferred_bytes_total",
		"Bytes sent to the bucket and requested from it.", "method")
	descCache = metrics.Desc("rmq_tier_cache_bytes",
		"Memory for reads from the bucket, with the requests under way.")
)

// Collect implements [feature.Feature].
func (svc *Service) Collect(m metrics.Scrape) {
	if svc.tier == nil {
		return
	}
	st := svc.tier.Stats()
	if svc.lead.Leads() {
		m.Gauge(descLossSeconds, float64(svc.lostMillis(&st))/1000)
		m.Gauge(descLossBytes, float64(st.ExposedBytes))
	}
	twin := 0.0
	if st.Twin {
		twin = 1
	}
	m.Gauge(descTwin, twin)
	m.Gauge(descBehind, float64(st.BehindBytes))
	m.Gauge(descStored, float64(st.Bytes))
	m.Gauge(descCache, float64(st.CacheBytes))
	m.Counter(descFailures, st.Failures)
	m.Counter(descRequests, st.Requests.Puts.Load(), "put")
	m.Counter(descRequests, st.Requests.Gets.Load(), "get")
	m.Counter(descRequests, st.Requests.Lists.Load(), "list")
	m.Counter(descRequests, st.Requests.Deletes.Load(), "delete")
	m.Counter(descTransferred, st.Requests.PutBytes.Load(), "put")
	m.Counter(descTransferred, st.Requests.GetBytes.Load(), "get")
}

// Describe implements [feature.Feature].
func (svc *Service) Describe(t map[string]string) {
	if svc.tier == nil {
		return
	}
	st := svc.tier.Stats()
	t["tierPutTimes"] = strconv.FormatInt(st.Requests.Puts.Load(), 10)
	t["tierPutBytes"] = strconv.FormatInt(st.Requests.PutBytes.Load(), 10)
	t["tierGetTimes"] = strconv.FormatInt(st.Requests.Gets.Load(), 10)
	t["tierGetBytes"] = strconv.FormatInt(st.Requests.GetBytes.Load(), 10)
	t["tierBehindBytes"] = strconv.FormatInt(st.BehindBytes, 10)
	t["tierLossMillis"] = strconv.FormatInt(svc.lostMillis(&st), 10)
}

package namesrv

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"rmq/internal/server/certs"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// metrics are the counters of a name server.
type metrics struct {
	requests *prometheus.CounterVec
	waiting  atomic.Int64 // requests that wait for the disk
}

func newMetrics() *metrics {
	opts := prometheus.CounterOpts{
		Name: "rocketmq_namesrv_requests_total",
		Help: "Requests served, by request and response.",
	}
	labels := []string{"request_code", "response_code"}
	return &metrics{requests: prometheus.NewCounterVec(opts, labels)}
}

// served counts an answered request. Unsupported codes share one label, so that peers cannot add series.
func (m *metrics) served(req, resp *codec.Command) {
	code := "unknown"
	if _, ok := processors[codec.RequestCode(req.Code)]; ok {
		code = codec.RequestCode(req.Code).String()
	}
	answer := protocol.ResponseCode(resp.Code).String()
	m.requests.WithLabelValues(code, answer).Inc()
}

var (
	clustersDesc = prometheus.NewDesc("rocketmq_namesrv_clusters",
		"Clusters with a broker.", nil, nil)
	brokersDesc = prometheus.NewDesc("rocketmq_namesrv_brokers",
		"Brokers that are alive, masters and slaves.", nil, nil)
	internalOnlyDesc = prometheus.NewDesc("rocketmq_namesrv_brokers_without_external_address",
		"Brokers whose internal address is given to clients of externalListenPort. Absent without that port.", nil, nil)
	topicsDesc = prometheus.NewDesc("rocketmq_namesrv_topics",
		"Topics with a route.", nil, nil)
	connectionsDesc = prometheus.NewDesc("rocketmq_namesrv_connections",
		"Open connections, of brokers, clients and tools.", nil, nil)
	panicsDesc = prometheus.NewDesc("rocketmq_namesrv_request_panics_total",
		"Requests rejected because of a bug in this program; the log has the stack.", nil, nil)
	limitedDesc = prometheus.NewDesc("rocketmq_namesrv_limited_total",
		"Connections, requests and frames rejected by the limits on clients.",
		[]string{"what"}, nil)
	expiryDesc = prometheus.NewDesc("rocketmq_namesrv_certificate_expiry_timestamp_seconds",
		"When the certificate of this server expires, in seconds since 1970. Absent where it signs its own.",
		nil, nil)
	conditionDesc = prometheus.NewDesc(health.MetricName, health.MetricHelp,
		[]string{"kind", "severity", "subject"}, nil)
	waitingDesc = prometheus.NewDesc("rocketmq_namesrv_waiting_changes",
		"Changes that wait for the disk.", nil, nil)
)

// Describe implements [prometheus.Collector].
func (n *NameServer) Describe(ch chan<- *prometheus.Desc) {
	descs := []*prometheus.Desc{
		clustersDesc,
		brokersDesc,
		internalOnlyDesc,
		topicsDesc,
		connectionsDesc,
		waitingDesc,
		panicsDesc,
		limitedDesc,
		expiryDesc,
		conditionDesc,
	}
	for _, d := range descs {
		ch <- d
	}
	n.metrics.requests.Describe(ch)
}

// Collect implements [prometheus.Collector].
func (n *NameServer) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v int) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v))
	}
	clusters, brokers, topics := n.routes.Sizes()
	gauge(clustersDesc, clusters)
	gauge(brokersDesc, brokers)
	if n.routes.servesExternal {
		gauge(internalOnlyDesc, n.routes.withoutExternal())
	}
	gauge(topicsDesc, topics)
	gauge(connectionsDesc, len(n.server.Conns(nil)))
	gauge(waitingDesc, int(n.metrics.waiting.Load()))
	if end, ok := certs.Expiry(n.tls.Config); ok {
		gauge(expiryDesc, int(end.Unix()))
	}
	for _, labels := range health.Series(n.conditions()) {
		ch <- prometheus.MustNewConstMetric(conditionDesc, prometheus.GaugeValue, 1, labels[:]...)
	}

	stats := n.server.Stats()
	ch <- prometheus.MustNewConstMetric(panicsDesc, prometheus.CounterValue, float64(stats.Panics))
	limited := map[string]int64{
		"connections": stats.RefusedConns,
		"requests":    stats.RefusedRequests,
		"frames":      stats.RefusedFrames,
	}
	for what, refused := range limited {
		ch <- prometheus.MustNewConstMetric(limitedDesc, prometheus.CounterValue, float64(refused), what)
	}
	n.metrics.requests.Collect(ch)
}

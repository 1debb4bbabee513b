package rpc

import (
	"strings"
	"sync"
	"time"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/stats"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Requests and connections.
var (
	descWatermark = metrics.Desc("rocketmq_processor_watermark", "Requests that wait for a worker.", "processor")
	descRPC       = metrics.DescIn("milliseconds", "rocketmq_rpc_latency",
		"Milliseconds from a request to its response.",
		"protocol_type", "request_code", "response_code", "is_long_polling", "result")
	descQueueWait = metrics.Desc("rmq_processor_queue_wait_seconds",
		"How long the first waiting request has waited.",
		"processor")
	descQueueRoom = metrics.Desc("rmq_processor_queue_capacity", "How many requests may wait.", "processor")
	descConns     = metrics.Desc("rmq_connections", "Open connections of clients and tools.")
	descLimited   = metrics.Desc("rmq_limited_total",
		"Connections, requests and frames rejected by the limits on clients.",
		"what")
	descUnserved = metrics.Desc("rmq_unserved_requests_total", "Requests of codes that are not served.")
	descPanics   = metrics.Desc("rmq_request_panics_total",
		"Requests rejected because of a bug in this program; the log has the stack.")
)

// Collect emits the metrics of connections, requests and executors.
func (mux *Mux) Collect(m metrics.Scrape) {
	m.Counter(descUnserved, mux.Unknown.Load())
	stats := mux.Server.Stats()
	m.Gauge(descConns, float64(stats.Conns))
	m.Counter(descPanics, stats.Panics)
	m.Counter(descLimited, stats.RefusedConns, "connections")
	m.Counter(descLimited, stats.RefusedRequests, "requests")
	m.Counter(descLimited, stats.RefusedFrames, "frames")

	mux.collectRequests(m)
	mux.collectQueues(m)
}

// rpcLatency has the durations of the requests of one code, by the code of their answers.
type rpcLatency struct {
	byAnswer sync.Map // protocol.ResponseCode → *histogram
}

func (l *rpcLatency) add(code protocol.ResponseCode, took time.Duration) {
	h, ok := l.byAnswer.Load(code)
	if !ok {
		h, _ = l.byAnswer.LoadOrStore(code, stats.NewHistogram(stats.RPCBounds))
	}
	h.(*stats.Histogram).Add(int64(took), 1)
}

func (l *rpcLatency) each(f func(code protocol.ResponseCode, h *stats.Histogram)) {
	l.byAnswer.Range(func(k, v any) bool {
		f(k.(protocol.ResponseCode), v.(*stats.Histogram))
		return true
	})
}

// metricQueues maps the names that Apache's metrics give executors to the families. Apache's other executors have no
// counterpart here, because their requests are answered at once.
var metricQueues = map[string]Family{
	"send":             FamilySend,
	"pull":             FamilyPull,
	"lite_pull":        FamilyLitePull,
	"query_message":    FamilyQuery,
	"client_manager":   FamilyClient,
	"consumer_manager": FamilyConsumer,
	"heartbeat":        FamilyHeartbeat,
	"admin":            FamilyAdmin,
	"transaction":      FamilyTransaction,
}

// collectQueues emits the state of the executors' queues. It reports those that only Apache has as empty.
func (mux *Mux) collectQueues(m metrics.Scrape) {
	for name, f := range metricQueues {
		s := mux.QueueState(f)
		m.Gauge(descWatermark, float64(s.Size), name)
		m.Gauge(descQueueRoom, float64(s.Capacity), name)
		m.Gauge(descQueueWait, s.HeadWait.Seconds(), name)
	}
	for _, name := range []string{"async_put", "ack", "reply"} {
		m.Gauge(descWatermark, 0, name)
	}
}

// collectRequests emits the durations of requests, by request code and response code.
func (mux *Mux) collectRequests(m metrics.Scrape) {
	show := func(h *stats.Histogram, request, response string) {
		m.Show(h.Metric(descRPC, stats.NanosPerMilli, "remoting", request, response, "false", "success"))
	}

	// The routes keep only the durations of processors, and no processor answers sends and pulls.
	show(mux.Stats.SendTook, "send_message", "success")
	show(mux.Stats.PullTook, "pull_message", "success")
	mux.Routes.Each(func(code codec.RequestCode, r *Route) {
		r.latency.each(func(resp protocol.ResponseCode, h *stats.Histogram) {
			request := strings.ToLower(code.String())
			response := strings.ToLower(resp.String())
			show(h, request, response)
		})
	})
}

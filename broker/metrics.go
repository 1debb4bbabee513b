package broker

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"rmq/broker/timer"
	"rmq/broker/transaction"
	"rmq/internal/certs"
	"rmq/internal/version"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// The metrics have the names that the Prometheus exporter of Apache 5.x writes. Those that only this broker has begin
// with rmq_. Each has a name, a help text and its labels.

// Tables and executors.
var (
	descWatermark  = desc("rocketmq_processor_watermark", "Requests that wait for a worker.", "processor")
	descPermission = desc("rocketmq_broker_permission", "brokerPermission: 2 write, 4 read.")
	descTopics     = desc("rocketmq_topic_number", "Topics.")
	descGroups     = desc("rocketmq_consumer_group_number", "Consumer groups.")
)

// Traffic.
var (
	descMessagesIn = desc("rocketmq_messages_in_total",
		"Messages stored.",
		"topic", "message_type", "is_system")
	descThroughputIn = desc("rocketmq_throughput_in_total",
		"Bytes stored.",
		"topic", "message_type", "is_system")
	descMessagesOut = desc("rocketmq_messages_out_total",
		"Messages handed out.",
		"topic", "consumer_group", "is_system", "is_retry")
	descThroughputOut = desc("rocketmq_throughput_out_total",
		"Bytes handed out.",
		"topic", "consumer_group", "is_system", "is_retry")
	descMessageSize = desc("rocketmq_message_size",
		"Bytes of a stored message.",
		"topic", "message_type", "is_system")
	descDLQ = desc("rocketmq_send_to_dlq_messages_total",
		"Messages that became dead letters.",
		"consumer_group", "topic", "is_system")
)

// Transactions.
var (
	descHalf       = desc("rocketmq_half_messages", "Messages of transactions that have not ended.", "topic")
	descCommitted  = desc("rocketmq_commit_messages_total", "Messages of transactions that were committed.", "topic")
	descRolledBack = desc("rocketmq_rollback_messages_total",
		"Messages of transactions that were rolled back.",
		"topic")
	descFinish = descIn("milliseconds", "rocketmq_finish_message_latency",
		"Seconds from the send of a message to the commit of its transaction.",
		"topic")
)

// Durations of requests.
var (
	descTopicCreate = descIn("milliseconds", "rocketmq_topic_create_execution_time",
		"Milliseconds to create or change topics on request.",
		"invocation_status", "is_system")
	descGroupCreate = descIn("milliseconds", "rocketmq_consumer_group_create_execution_time",
		"Milliseconds to create or change groups on request.",
		"invocation_status", "is_system")
	descRPC = descIn("milliseconds", "rocketmq_rpc_latency",
		"Milliseconds from a request to its answer.",
		"protocol_type", "request_code", "response_code", "is_long_polling", "result")
)

// Clients.
var (
	descProducers = desc("rocketmq_producer_connections",
		"Producers online.",
		"language", "version", "protocol_type")
	descConsumers = desc("rocketmq_consumer_connections",
		"Consumers online.",
		"consumer_group", "language", "version", "consume_mode", "protocol_type", "is_system")
)

// The lag of groups.
var (
	descLag = desc("rocketmq_consumer_lag_messages",
		"Messages not yet consumed.",
		"consumer_group", "topic", "is_retry", "is_system")
	descLagLatency = descIn("milliseconds", "rocketmq_consumer_lag_latency",
		"Age in milliseconds of the first message not yet consumed.",
		"consumer_group", "topic", "is_retry", "is_system")
	descInflight = desc("rocketmq_consumer_inflight_messages",
		"Messages pulled and not yet consumed.",
		"consumer_group", "topic", "is_retry", "is_system")
	descQueueing = descIn("milliseconds", "rocketmq_consumer_queueing_latency",
		"Age in milliseconds of the first message not yet pulled.",
		"consumer_group", "topic", "is_retry", "is_system")
	descReady = desc("rocketmq_consumer_ready_messages",
		"Messages not yet pulled.",
		"consumer_group", "topic", "is_retry", "is_system")
)

// Storage.
var (
	descStorageSize = descIn("bytes", "rocketmq_storage_size",
		"Bytes of the log.",
		"storage_type", "storage_medium")
	descFlushBehind = desc("rocketmq_storage_flush_behind_bytes",
		"Bytes of the log not yet on disk.",
		"storage_type", "storage_medium")
	descDispatchBehind = desc("rocketmq_storage_dispatch_behind_bytes",
		"Bytes of the log that queues and index do not know yet.",
		"storage_type", "storage_medium")
	descReserveTime = descIn("milliseconds", "rocketmq_storage_message_reserve_time",
		"Age in milliseconds of the oldest message.",
		"storage_type", "storage_medium")
)

// Timed messages.
var (
	descTiming = desc("rocketmq_timing_messages",
		"Messages that wait for their time.",
		"storage_type", "storage_medium", "topic")
	descTimerIn = desc("rocketmq_timer_enqueue_total",
		"Messages that began to wait for their time.",
		"storage_type", "storage_medium", "topic")
	descTimerOut = desc("rocketmq_timer_dequeue_total",
		"Messages that ceased to wait for their time.",
		"storage_type", "storage_medium", "topic")
	descTimerUnread = desc("rocketmq_timer_enqueue_lag",
		"Timed messages that the timer has not read yet.",
		"storage_type", "storage_medium")
	descTimerBehind = descIn("milliseconds", "rocketmq_timer_enqueue_latency",
		"Milliseconds since the first of them was stored.",
		"storage_type", "storage_medium")
	descTimerWaiting = desc("rocketmq_timer_dequeue_lag",
		"Messages of all topics that wait for their time.",
		"storage_type", "storage_medium")
	descTimerAhead = desc("rocketmq_timer_message_snapshot",
		"Messages that are due within so many seconds, without those of the next lower bound.",
		"storage_type", "storage_medium", "timer_bound_s")
	descTimerLate = descIn("milliseconds", "rocketmq_timer_dequeue_latency",
		"Milliseconds for which the next timed message has been due.",
		"storage_type", "storage_medium")
	descDelayLatency = desc("rocketmq_delay_message_latency",
		"Milliseconds between the time that a message was sent for and its delivery.")
)

// Lite topics.
var (
	descLiteTopics = desc("rmq_lite_topics", "Lite topics of a parent topic.", "topic")
	descLiteBehind = desc("rmq_lite_index_behind_messages",
		"Messages that the index of lite topics has not read: they cannot be delivered yet.",
		"topic")
	descLiteSubs = desc("rmq_lite_subscriptions", "Subscriptions of all consumers to lite topics.")
)

// The log, replication and health.
var (
	descPosition = desc("rmq_log_position_bytes",
		"How far the log is: appended, written, flushed, ackable, visible, dispatched.",
		"mark")
	descMaxLoss = desc("rmq_log_max_unflushed_bytes",
		"W: what a power cut may take of acked messages, 0 under SYNC_FLUSH.")
	descLeads   = desc("rmq_replication_leads", "1 while this node leads, 0 while it does not.", "mode", "role")
	descEpoch   = desc("rmq_replication_epoch", "HA epoch or raft term.")
	descConfirm = desc("rmq_replication_confirm_bytes", "End of what readers may see.")
	descPeerLag = desc("rmq_replication_lag_bytes",
		"How far a replica is behind this leader's log: "+
			"L, what the loss of this machine may take of acked messages where acks do not wait for replicas.",
		"peer", "in_sync")
	descPeerQuiet = desc("rmq_replication_quiet_seconds",
		"Since a replica was heard of last; -1: not connected.",
		"peer")
	descPeerOut = desc("rmq_replication_sent_bytes_total", "Bytes sent to a replica.", "peer")
	descCanWork = desc("rmq_ready", "1: this broker takes work; 0: /readyz says why not.")
	descDiffers = desc("rmq_config_differences",
		"Settings that must be equal at the nodes with the same messages, and are not: /readyz names them.")
	descDiskUsed = desc("rmq_disk_used_ratio", "How full the disk of the log is, from 0 to 1, as retention counts it.")
	descDiskFree = desc("rmq_disk_free_bytes", "Bytes that may still be written to the disk of the log.")
	descRemoved  = desc("rmq_log_removed_bytes_total", "Bytes of messages that retention has removed.", "forced")
	descServers  = desc("rmq_name_servers", "Name servers, by whether they know this broker.", "known")
	descInSync   = desc("rmq_replication_in_sync_replicas",
		"Other nodes that have what this leader acknowledges. Of a slave: its master.")
	descConnected = desc("rmq_replication_connected_replicas",
		"Other nodes that are connected to this leader. Of a slave: its master.")
	descExpected = desc("rmq_replication_expected_replicas",
		"Other nodes that there should be: those that have followed this leader, at least one for a SYNC_MASTER. "+
			"Of a slave: its master.")
	descFlushes   = desc("rmq_log_flushes_total", "Syncs of the log.")
	descFlushTime = desc("rmq_log_flush_seconds_total", "Time spent in syncs of the log.")
	descWrites    = desc("rmq_log_writes_total", "Calls that wrote to the log.")
	descStalls    = desc("rmq_log_stalls_total", "Appends that had to wait.")
)

// Requests and connections.
var (
	descQueueWait = desc("rmq_processor_queue_wait_seconds",
		"How long the first waiting request has waited.",
		"processor")
	descQueueRoom = desc("rmq_processor_queue_capacity", "How many requests may wait.", "processor")
	descConns     = desc("rmq_connections", "Open connections of clients and tools.")
	descLimited   = desc("rmq_limited_total",
		"What limits against careless clients have refused: connections, requests and frames.",
		"what")
	descDenied = desc("rmq_access_denied_total", "Requests whose senders may not send them.")
	descExpiry = desc("rmq_certificate_expiry_timestamp_seconds",
		"When the certificate of this server expires, in seconds since 1970. Absent where it signs its own.")
	descUnserved = desc("rmq_unserved_requests_total", "Requests of codes that are not served.")
	descPanics   = desc("rmq_request_panics_total",
		"Requests refused because of a fault of this program; the log has the stack.")
	descPassedOver = desc("rmq_undeliverable_messages_total",
		"Stored messages that readers passed over because they are damaged, or delayed and cannot be delivered.")
	descSendFailed = desc("rmq_sends_failed_total", "Sends that were not stored.")
	descForwarded  = desc("rmq_sends_forwarded_total",
		"Sends that this follower has passed on to the leader of its group.")
)

var (
	descs    []*prometheus.Desc                        // all metrics, for Describe
	withUnit = map[*prometheus.Desc]*prometheus.Desc{} // the second name of each metric from descIn
)

// desc declares a metric.
func desc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(name, help, labels, nil)
	descs = append(descs, d)
	return d
}

// descIn declares a metric that is exported under two names. The exporter of Apache 5.3 and later appends the unit to
// the name, earlier ones do not.
func descIn(unit, name, help string, labels ...string) *prometheus.Desc {
	d := desc(name, help, labels...)
	withUnit[d] = desc(name+"_"+unit, help, labels...)
	return d
}

// renamed is a metric under another name.
type renamed struct {
	prometheus.Metric
	desc *prometheus.Desc
}

func (r renamed) Desc() *prometheus.Desc { return r.desc }

// Metrics returns the handler for scrapes by Prometheus.
func (b *Broker) Metrics() http.Handler {
	c := b.conf()
	reg := prometheus.NewRegistry()
	labels := prometheus.Labels{
		"node_type": "broker",
		"cluster":   c.BrokerClusterName,
		"node_id":   c.BrokerName,
	}
	prometheus.WrapRegistererWith(labels, reg).MustRegister(b)
	reg.MustRegister(
		version.Metric(),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{})
}

// Describe implements prometheus.Collector.
func (b *Broker) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descs {
		ch <- d
	}
}

// Collect implements prometheus.Collector. It collects nothing unless the broker is serving.
func (b *Broker) Collect(ch chan<- prometheus.Metric) {
	if !b.serving.Load() {
		return
	}
	m := collection{
		Broker:    b,
		ch:        ch,
		maxSeries: b.conf().MetricSeries,
	}

	m.tables()
	m.scrubber()
	m.traffic()
	m.transactions()
	m.liteTopics()
	m.clients()
	m.lag()
	m.timers()
	m.storage()
	m.health()
	m.replicas()
	m.queues()
}

// collection is one scrape.
type collection struct {
	*Broker
	ch        chan<- prometheus.Metric
	maxSeries int // the limit of series per metric
}

// show emits a metric, and again under its name with the unit if it has one.
func (m collection) show(x prometheus.Metric) {
	m.ch <- x
	if d := withUnit[x.Desc()]; d != nil {
		m.ch <- renamed{x, d}
	}
}

// gauge emits one series of a gauge. labels has a value for each label of d, in the order of its declaration.
func (m collection) gauge(d *prometheus.Desc, v float64, labels ...string) {
	m.show(prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...))
}

// counter is like gauge, for a counter.
func (m collection) counter(d *prometheus.Desc, v int64, labels ...string) {
	m.show(prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...))
}

// tables collects the sizes of the tables, the counters of refusals and connections, and the durations of creations.
func (m collection) tables() {
	m.gauge(descPermission, float64(m.conf().BrokerPermission))
	m.gauge(descTopics, float64(m.Topics.Len()))
	m.gauge(descGroups, float64(m.Groups.Len()))
	m.counter(descUnserved, m.unknown.Load())
	m.counter(descDenied, m.denied.Load())
	if end, ok := certs.Expiry(m.tls.port.Config); ok {
		m.gauge(descExpiry, float64(end.Unix()))
	}
	m.counter(descSendFailed, m.Stats.failed.Load())
	if f := m.forwarder; f != nil {
		m.counter(descForwarded, f.passed.Load())
	}
	m.counter(descPassedOver, m.damage.passed.Load())

	stats := m.server.Stats()
	m.gauge(descConns, float64(stats.Conns))
	m.counter(descPanics, stats.Panics)
	m.counter(descLimited, stats.RefusedConns, "connections")
	m.counter(descLimited, stats.RefusedRequests, "requests")
	m.counter(descLimited, stats.RefusedFrames, "frames")

	for i, status := range []string{"failed", "success"} {
		topics := m.admin.topicTimes[i]
		groups := m.admin.groupTimes[i]
		m.show(topics.metric(descTopicCreate, nanosPerMilli, status, "false"))
		m.show(groups.metric(descGroupCreate, nanosPerMilli, status, "false"))
	}
}

func boolText(v bool) string {
	return strconv.FormatBool(v)
}

// allLabel replaces the names of topics, or of groups, when there are more than maxSeries of them.
const allLabel = "%ALL%"

func (m collection) traffic() {
	m.messagesIn()
	m.messagesOut()
	m.requests()
}

// messagesIn emits a series for each topic, or one total if there are too many. A subset of the topics would differ in
// each scrape and would not add up to the total.
func (m collection) messagesIn() {
	if m.Stats.topics.len() > m.maxSeries {
		m.counter(descMessagesIn, m.Stats.put.Nums(), allLabel, "normal", "false")
		m.counter(descThroughputIn, m.Stats.put.Size(), allLabel, "normal", "false")
		return
	}
	m.Stats.topics.each(func(topic string, t *TopicStats) bool {
		if isRetryTopic(topic) || isDLQTopic(topic) {
			return true
		}
		messageType := messageTypeOf(m.Topics.Get(topic))
		system := boolText(m.Topics.IsSystem(topic))
		labels := []string{topic, messageType, system}
		m.counter(descMessagesIn, t.Put.Nums(), labels...)
		m.counter(descThroughputIn, t.Put.Size(), labels...)
		m.show(t.sizes.metric(descMessageSize, 1, labels...))
		return true
	})
}

// messagesOut emits a series for each topic of each group, or totals as messagesIn does.
func (m collection) messagesOut() {
	if m.Stats.groups.len() > m.maxSeries {
		m.counter(descMessagesOut, m.Stats.get.Nums(), allLabel, allLabel, "false", "false")
		m.counter(descThroughputOut, m.Stats.get.Size(), allLabel, allLabel, "false", "false")

		// Dead letters are still counted by group, because alerts name the group.
		dead := map[string]int64{}
		m.Stats.groups.each(func(key string, g *GroupStats) bool {
			_, group, _ := strings.Cut(key, topicGroupSeparator)
			dead[group] += g.DLQ.Nums()
			return len(dead) < m.maxSeries
		})
		for group, n := range dead {
			m.counter(descDLQ, n, group, allLabel, boolText(isSystemGroup(group)))
		}
		return
	}

	counted := map[string]bool{}
	m.Stats.groups.each(func(key string, g *GroupStats) bool {
		topic, group, _ := strings.Cut(key, topicGroupSeparator)
		system := m.systemLabel(group, topic)
		retry := boolText(isRetryTopic(topic))
		m.counter(descMessagesOut, g.Get.Nums(), topic, group, system, retry)
		m.counter(descThroughputOut, g.Get.Size(), topic, group, system, retry)
		dead := g.DLQ.Nums()
		if dead > 0 || !isRetryTopic(topic) {
			m.counter(descDLQ, dead, group, topic, system)
		}
		counted[key] = true
		return len(counted) < m.maxSeries
	})

	// Start the other counters of dead letters at 0. Prometheus sees no increase in a counter that first appears above
	// 0, so the first dead letter of a group would raise no alert.
	m.eachConsumed(func(group, topic string) bool {
		key := topic + topicGroupSeparator + group
		if !counted[key] && !isRetryTopic(topic) {
			m.counter(descDLQ, 0, group, topic, m.systemLabel(group, topic))
			counted[key] = true
		}
		return len(counted) < m.maxSeries
	})
}

// systemLabel returns the value of is_system for a group in a topic.
func (m collection) systemLabel(group, topic string) string {
	return boolText(m.Topics.IsSystem(topic) || isSystemGroup(group))
}

// requests collects the durations of requests, by request code and response code.
func (m collection) requests() {
	show := func(h *histogram, request, response string) {
		m.show(h.metric(descRPC, nanosPerMilli, "remoting", request, response, "false", "success"))
	}

	// The routes keep only the durations of processors, and no processor answers sends and pulls.
	show(m.Stats.sendTook, "send_message", "success")
	show(m.Stats.pullTook, "pull_message", "success")
	m.routes.each(func(code protocol.RequestCode, r *route) {
		r.latency.each(func(resp protocol.ResponseCode, h *histogram) {
			request := strings.ToLower(code.String())
			response := strings.ToLower(resp.String())
			show(h, request, response)
		})
	})
}

// rpcLatency has the durations of the requests of one code, by the code of their answers.
type rpcLatency struct {
	byAnswer sync.Map // protocol.ResponseCode → *histogram
}

func (l *rpcLatency) add(code protocol.ResponseCode, took time.Duration) {
	h, ok := l.byAnswer.Load(code)
	if !ok {
		h, _ = l.byAnswer.LoadOrStore(code, newHistogram(rpcBounds))
	}
	h.(*histogram).add(int64(took), 1)
}

func (l *rpcLatency) each(f func(code protocol.ResponseCode, h *histogram)) {
	l.byAnswer.Range(func(k, v any) bool {
		f(k.(protocol.ResponseCode), v.(*histogram))
		return true
	})
}

// transactions collects the open and the ended transactions of each topic.
func (m collection) transactions() {
	for topic, c := range m.transact.Counts() {
		m.gauge(descHalf, float64(c.Half), topic)
		m.counter(descCommitted, c.Committed, topic)
		m.counter(descRolledBack, c.RolledBack, topic)

		// The buckets of Prometheus are cumulative.
		buckets := map[float64]uint64{}
		var n uint64
		for i, bound := range transaction.LatencyBounds {
			n += uint64(c.Seconds[i])
			buckets[float64(bound)] = n
		}
		count := uint64(c.Committed)
		sum := float64(c.SumSeconds)
		m.show(prometheus.MustNewConstHistogram(descFinish, count, sum, buckets, topic))
	}
}

// clients counts the producers and consumers online by language, version and protocol. A client counts once for each group.
func (m collection) clients() {
	type clientKind struct {
		language string
		version  string
		protocol string
	}
	kindOf := func(ch *clientChannel) clientKind {
		return clientKind{
			language: strings.ToLower(ch.Language.String()),
			version:  protocol.VersionName(ch.Version),
			protocol: cmp.Or(ch.Protocol, "remoting"),
		}
	}

	producers := map[clientKind]int{}
	for _, group := range m.Producers.Groups() {
		for _, ch := range m.Producers.Members(group) {
			producers[kindOf(ch)]++
		}
	}
	for k, n := range producers {
		m.gauge(descProducers, float64(n), k.language, k.version, k.protocol)
	}

	type consumerKind struct {
		clientKind
		group string
		mode  string
	}
	consumers := map[consumerKind]int{}
	m.Consumers.each(func(g *ConsumerGroupInfo) {
		mode := consumeMode(g.Traits().ConsumeType)
		for _, ch := range m.Consumers.Members(g.Group) {
			kind := consumerKind{
				clientKind: kindOf(ch),
				group:      g.Group,
				mode:       mode,
			}
			consumers[kind]++
		}
	})
	for k, n := range consumers {
		system := boolText(isSystemGroup(k.group))
		m.gauge(descConsumers, float64(n), k.group, k.language, k.version, k.mode, k.protocol, system)
	}
}

// consumeMode returns the name of a consume type in tools.
func consumeMode(consumeType string) string {
	switch consumeType {
	case protocol.ConsumeActively:
		return "pull"
	case protocol.ConsumePop:
		return "pop"
	}
	return "push"
}

// lag collects the lag of each group in each topic that it consumes. If that would make more than maxSeries series, it
// collects one sum for each group.
func (m collection) lag() {
	type groupTopic struct{ group, topic string }
	now := m.clock().UnixMilli()
	var pairs []groupTopic
	m.eachConsumed(func(group, topic string) bool {
		pairs = append(pairs, groupTopic{group, topic})
		return true
	})

	lags := map[groupTopic]groupLag{}
	for _, pair := range pairs {
		series := pair
		if len(pairs) > m.maxSeries {
			series.topic = allLabel
		}
		// Even the groups may be too many. Those beyond the limit are left out.
		sum, ok := lags[series]
		if ok || len(lags) < m.maxSeries {
			lags[series] = m.addLag(sum, pair.group, pair.topic)
		}
	}

	for s, l := range lags {
		retry := boolText(isRetryTopic(s.topic))
		system := m.systemLabel(s.group, s.topic)
		labels := []string{s.group, s.topic, retry, system}
		m.gauge(descLag, float64(l.behind), labels...)
		m.gauge(descInflight, float64(l.behind-l.ready), labels...)
		m.gauge(descReady, float64(l.ready), labels...)
		m.gauge(descLagLatency, age(now, l.firstBehind), labels...)
		m.gauge(descQueueing, age(now, l.firstReady), labels...)
	}
}

// groupLag is the lag of a group in a topic.
type groupLag struct {
	behind      int64 // messages not yet consumed
	ready       int64 // messages not yet pulled
	firstBehind int64 // the store time of the oldest message not yet consumed, in Unix milliseconds; 0: none
	firstReady  int64 // the same for the oldest message not yet pulled
}

// addLag returns l with the lag of a group in one more topic.
func (m collection) addLag(l groupLag, group, topic string) groupLag {
	// earlier lowers *t to at. For both, 0 means that there is no time.
	earlier := func(t *int64, at int64) {
		if at <= 0 {
			return
		}
		if *t == 0 || at < *t {
			*t = at
		}
	}

	c := m.Topics.Get(topic)
	if c == nil {
		return l // the topic has just been deleted
	}
	for id := range c.ReadQueueNums {
		at := m.progressOf(group, topic, id)
		if at.end > at.next {
			l.behind += at.end - at.next
			earlier(&l.firstBehind, m.storeTimeFrom(topic, id, at.oldest))
		}
		if at.end > at.pulled {
			l.ready += at.end - at.pulled
			earlier(&l.firstReady, m.storeTimeFrom(topic, id, at.waiting))
		}
	}
	return l
}

// age returns the milliseconds from stored to now, or 0 if stored is 0.
func age(now, stored int64) float64 {
	if stored == 0 {
		return 0
	}
	return float64(max(now-stored, 0))
}

// timers collects the numbers of timed messages, and how far the timer is behind.
func (m collection) timers() {
	p := m.timer.Progress()
	waiting := int64(0)
	for topic, n := range p.Waiting {
		m.gauge(descTiming, float64(n), "local", "disk", topic)
		waiting += n
	}
	m.gauge(descTimerWaiting, float64(waiting), "local", "disk")
	for i, n := range m.timer.Ahead() {
		seconds := int(timer.AheadBounds[i].Seconds())
		m.gauge(descTimerAhead, float64(n), "local", "disk", strconv.Itoa(seconds))
	}

	n := 0
	for topic, c := range p.Totals {
		// Emit 0 for a topic whose last timed message has gone, or a dashboard would show a gap.
		if _, waits := p.Waiting[topic]; !waits {
			m.gauge(descTiming, 0, "local", "disk", topic)
		}
		m.counter(descTimerIn, c.In, "local", "disk", topic)
		m.counter(descTimerOut, c.Out, "local", "disk", topic)
		n++
		if n == m.maxSeries {
			break
		}
	}

	m.gauge(descTimerUnread, float64(p.Unread), "local", "disk")
	behind := int64(0)
	if p.Unread > 0 {
		behind = m.storeTime(message.TopicTimer, 0, p.Read, 0)
	}
	now := m.clock().UnixMilli()
	m.gauge(descTimerBehind, age(now, behind), "local", "disk")
	m.gauge(descTimerLate, float64(p.Late.Milliseconds()), "local", "disk")
	m.show(m.timerLate.metric(descDelayLatency, nanosPerMilli))
}

// storage collects the positions and counters of the log, and the usage of its disk.
func (m collection) storage() {
	s := m.store.Stats()
	at := []string{"local", "disk"}
	m.gauge(descStorageSize, float64(s.Visible-s.Min), at...)
	unflushed := max(s.Appended-s.Flushed, 0)
	m.gauge(descFlushBehind, float64(unflushed), at...)
	undispatched := max(s.Visible-s.Dispatched, 0)
	m.gauge(descDispatchBehind, float64(undispatched), at...)
	now := m.clock().UnixMilli()
	earliest := max(m.admin.earliest(), 0)
	m.gauge(descReserveTime, age(now, earliest), at...)

	marks := map[string]int64{
		"appended":   s.Appended,
		"written":    s.Written,
		"flushed":    s.Flushed,
		"ackable":    s.Ackable,
		"visible":    s.Visible,
		"dispatched": s.Dispatched,
	}
	for mark, pos := range marks {
		m.gauge(descPosition, float64(pos), mark)
	}

	m.gauge(descMaxLoss, float64(s.MaxUnflushed))
	m.counter(descFlushes, s.Flushes)
	// m.counter takes only integers.
	flushSeconds := time.Duration(s.FlushNanos).Seconds()
	m.show(prometheus.MustNewConstMetric(descFlushTime, prometheus.CounterValue, flushSeconds))
	m.counter(descWrites, s.Writes)
	m.counter(descStalls, s.Stalls)
	m.counter(descRemoved, s.RemovedBytes-s.ForcedBytes, "false")
	m.counter(descRemoved, s.ForcedBytes, "true")

	if u, err := m.o.FS.Usage(m.conf().StorePathCommitLog); err == nil {
		m.gauge(descDiskUsed, usedRatio(u))
		m.gauge(descDiskFree, float64(u.Avail))
	}
}

// health collects the metrics for alerts. Each is a series of its own, whose name does not change with its value.
func (m collection) health() {
	ready := 0.0
	if len(m.Ready()) == 0 {
		ready = 1
	}
	m.gauge(descCanWork, ready)
	m.gauge(descDiffers, float64(len(m.differences())))
	known, all := m.NameServers()
	m.gauge(descServers, float64(known), "true")
	m.gauge(descServers, float64(all-known), "false")

	st := m.store.Status()
	var inSync, connected int
	expected := len(st.Peers)
	for _, p := range st.Peers {
		if p.InSync {
			inSync++
		}
		if p.Quiet >= 0 {
			connected++
		}
	}

	// A synchronous master needs a slave even before the first one has connected. An alert on fewer replicas than
	// expected must fire then.
	if st.Role == replication.Leader && st.Mode == replication.Sync {
		expected = max(expected, 1)
	}
	// A slave counts only its master.
	if st.Role == replication.Follower && st.Mode != replication.Raft {
		expected = 1
		if st.Quiet >= 0 && st.Quiet <= quietMaster {
			inSync = 1
			connected = 1
		}
	}
	m.gauge(descInSync, float64(inSync))
	m.gauge(descConnected, float64(connected))
	m.gauge(descExpected, float64(expected))
}

// replicas collects the role of this node and the state of the other nodes that have its log.
func (m collection) replicas() {
	st := m.store.Status()
	leads := 0.0
	if st.Role == replication.Leader {
		leads = 1
	}
	m.gauge(descLeads, leads, st.Mode.String(), st.Role.String())
	m.gauge(descEpoch, float64(st.Epoch))
	m.gauge(descConfirm, float64(st.Confirm))
	for _, p := range st.Peers {
		m.gauge(descPeerLag, float64(p.LagBytes), p.ID, boolText(p.InSync))
		quiet := p.Quiet.Seconds()
		if p.Quiet < 0 {
			quiet = -1
		}
		m.gauge(descPeerQuiet, quiet, p.ID)
		m.counter(descPeerOut, p.BytesOut, p.ID)
	}
}

// metricQueues maps the names that Apache's metrics give executors to the families. Apache's other executors have no
// counterpart here, because their requests are answered at once.
var metricQueues = map[string]family{
	"send":             familySend,
	"pull":             familyPull,
	"lite_pull":        familyLitePull,
	"query_message":    familyQuery,
	"client_manager":   familyClient,
	"consumer_manager": familyConsumer,
	"heartbeat":        familyHeartbeat,
	"admin":            familyAdmin,
	"transaction":      familyTransaction,
}

// queues collects the state of the executors' queues. It reports those that only Apache has as empty.
func (m collection) queues() {
	for name, f := range metricQueues {
		s := m.queueState(f)
		m.gauge(descWatermark, float64(s.Size), name)
		m.gauge(descQueueRoom, float64(s.Capacity), name)
		m.gauge(descQueueWait, s.HeadWait.Seconds(), name)
	}
	for _, name := range []string{"async_put", "ack", "reply"} {
		m.gauge(descWatermark, 0, name)
	}
}

// liteTopics collects totals for each parent topic.
func (m collection) liteTopics() {
	parents := *m.lites.parents.Load()
	for topic, p := range parents {
		m.gauge(descLiteTopics, float64(p.Len()), topic)
		m.gauge(descLiteBehind, float64(p.Behind()), topic)
	}
	if len(parents) > 0 {
		_, n := m.lites.subs.Len()
		m.gauge(descLiteSubs, float64(n))
	}
}

package monitor

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/stats"
	"rmq/internal/broker/ops/admin"
	"rmq/internal/server/certs"
	"rmq/internal/server/health"
)

// The metrics have the names that the Prometheus exporter of Apache 5.x writes. Those that only this broker has begin
// with rmq_. Each has a name, a help text and its labels.

// Tables.
var (
	descPermission = metrics.Desc("rocketmq_broker_permission", "brokerPermission: 2 write, 4 read.")
	descTopics     = metrics.Desc("rocketmq_topic_number", "Topics.")
	descGroups     = metrics.Desc("rocketmq_consumer_group_number", "Consumer groups.")
)

// Traffic.
var (
	descMessagesIn = metrics.Desc("rocketmq_messages_in_total",
		"Messages stored.",
		"topic", "message_type", "is_system")
	descThroughputIn = metrics.Desc("rocketmq_throughput_in_total",
		"Bytes stored.",
		"topic", "message_type", "is_system")
	descMessagesOut = metrics.Desc("rocketmq_messages_out_total",
		"Messages handed out.",
		"topic", "consumer_group", "is_system", "is_retry")
	descThroughputOut = metrics.Desc("rocketmq_throughput_out_total",
		"Bytes handed out.",
		"topic", "consumer_group", "is_system", "is_retry")
	descMessageSize = metrics.Desc("rocketmq_message_size",
		"Bytes of a stored message.",
		"topic", "message_type", "is_system")
	descDLQ = metrics.Desc("rocketmq_send_to_dlq_messages_total",
		"Messages that became dead letters.",
		"consumer_group", "topic", "is_system")
)

// Storage.
var (
	descStorageSize = metrics.DescIn("bytes", "rocketmq_storage_size",
		"Bytes of the log.",
		"storage_type", "storage_medium")
	descFlushBehind = metrics.Desc("rocketmq_storage_flush_behind_bytes",
		"Bytes of the log not yet on disk.",
		"storage_type", "storage_medium")
	descDispatchBehind = metrics.Desc("rocketmq_storage_dispatch_behind_bytes",
		"Bytes of the log that queues and index do not know yet.",
		"storage_type", "storage_medium")
	descReserveTime = metrics.DescIn("milliseconds", "rocketmq_storage_message_reserve_time",
		"Age in milliseconds of the oldest message.",
		"storage_type", "storage_medium")
)

// The log, replication and health.
var (
	descPosition = metrics.Desc("rmq_log_position_bytes",
		"How far the log is: appended, written, flushed, ackable, visible, dispatched.",
		"mark")
	descMaxLoss = metrics.Desc("rmq_log_max_unflushed_bytes",
		"W: what a power cut may take of acked messages, 0 under SYNC_FLUSH.")
	descLeads   = metrics.Desc("rmq_replication_leads", "1 while this node leads, 0 while it does not.", "mode", "role")
	descEpoch   = metrics.Desc("rmq_replication_epoch", "HA epoch or raft term.")
	descConfirm = metrics.Desc("rmq_replication_confirm_bytes", "End of what readers may see.")
	descPeerLag = metrics.Desc("rmq_replication_lag_bytes",
		"How far a replica is behind this leader's log: "+
			"L, what the loss of this machine may take of acked messages where acks do not wait for replicas.",
		"peer", "in_sync")
	descPeerQuiet = metrics.Desc("rmq_replication_quiet_seconds",
		"Since a replica was heard of last; -1: not connected.",
		"peer")
	descPeerOut  = metrics.Desc("rmq_replication_sent_bytes_total", "Bytes sent to a replica.", "peer")
	descImpaired = metrics.Desc("rmq_replication_impaired",
		"1 while the disk or the link of this node slows its raft group down: /readyz has the details.",
		"part")
	descCondition = metrics.Desc(health.MetricName, health.MetricHelp,
		"kind", "severity", "subject")
	descCanWork = metrics.Desc("rmq_ready", "1: this broker takes work; 0: /readyz says why not.")
	descDiffers = metrics.Desc("rmq_config_differences",
		"Settings that must be equal at the nodes with the same messages, and are not: /readyz names them.")
	descDiskUsed = metrics.Desc("rmq_disk_used_ratio", "How full the fullest disk of the store is, from 0 to 1, as retention counts it.")
	descDirUsed  = metrics.Desc("rmq_disk_dir_used_ratio", "How full the disk of each directory of the store is, from 0 to 1.", "dir")
	descDiskFree = metrics.Desc("rmq_disk_free_bytes", "Bytes that may still be written to the disk of the log.")
	descRemoved  = metrics.Desc("rmq_log_removed_bytes_total", "Bytes of messages that retention has removed.", "forced")
	descFutile   = metrics.Desc("rmq_early_deletion_stopped", "1 while early deletion is stopped because it has freed no space.")
	descServers  = metrics.Desc("rmq_name_servers", "Name servers, by whether they know this broker.", "known")
	descInSync   = metrics.Desc("rmq_replication_in_sync_replicas",
		"Other nodes that have what this leader acknowledges. Of a slave: its master.")
	descConnected = metrics.Desc("rmq_replication_connected_replicas",
		"Other nodes that are connected to this leader. Of a slave: its master.")
	descExpected = metrics.Desc("rmq_replication_expected_replicas",
		"Other nodes that there should be: those that have followed this leader, at least one for a SYNC_MASTER. "+
			"Of a slave: its master.")
	descFlushes   = metrics.Desc("rmq_log_flushes_total", "Syncs of the log.")
	descFlushTime = metrics.Desc("rmq_log_flush_seconds_total", "Time spent in syncs of the log.")
	descWrites    = metrics.Desc("rmq_log_writes_total", "Calls that wrote to the log.")
	descStalls    = metrics.Desc("rmq_log_stalls_total", "Appends that had to wait.")
	descMapped    = metrics.Desc("rmq_log_mapped_bytes", "Bytes of the log that are mapped for readers; their cached pages count as RSS.")
)

// Failures.
var (
	descExpiry = metrics.Desc("rmq_certificate_expiry_timestamp_seconds",
		"When the certificate of this server expires, in seconds since 1970. Absent where it signs its own.")
	descPassedOver = metrics.Desc("rmq_undeliverable_messages_total",
		"Stored messages that readers skipped because they are corrupt, or delayed and cannot be delivered.")
	descSendFailed = metrics.Desc("rmq_sends_failed_total", "Sends that were not stored.")
)

// collectTables emits the sizes of the tables and the counters of failures.
func (svc *Service) collectTables(m metrics.Scrape) {
	m.Gauge(descPermission, float64(svc.Conf().BrokerPermission))
	m.Gauge(descTopics, float64(svc.Meta.Topics.Len()))
	m.Gauge(descGroups, float64(svc.Meta.Groups.Len()))
	if end, ok := certs.Expiry(svc.TLS.Port.Config); ok {
		m.Gauge(descExpiry, float64(end.Unix()))
	}
	m.Counter(descSendFailed, svc.Stats.Failed.Load())
	m.Counter(descPassedOver, svc.store.Damage.Passed.Load())
}

// collectMessagesIn emits a series for each topic, or one total if there are too many. A subset of the topics would differ in
// each scrape and would not add up to the total.
func (svc *Service) collectMessagesIn(m metrics.Scrape) {
	if svc.Stats.Topics.Len() > m.MaxSeries {
		m.Counter(descMessagesIn, svc.Stats.Put.Nums(), metrics.AllLabel, "normal", "false")
		m.Counter(descThroughputIn, svc.Stats.Put.Size(), metrics.AllLabel, "normal", "false")
		return
	}
	svc.Stats.Topics.Each(func(topic string, t *stats.TopicStats) bool {
		if names.IsRetryTopic(topic) || names.IsDLQTopic(topic) {
			return true
		}
		messageType := admin.MessageTypeOf(svc.Meta.Topics.Get(topic))
		system := strconv.FormatBool(svc.Meta.Topics.IsSystem(topic))
		labels := []string{topic, messageType, system}
		m.Counter(descMessagesIn, t.Put.Nums(), labels...)
		m.Counter(descThroughputIn, t.Put.Size(), labels...)
		m.Show(t.Sizes.Metric(descMessageSize, 1, labels...))
		return true
	})
}

// collectMessagesOut emits a series for each topic of each group, or totals as collectMessagesIn does.
func (svc *Service) collectMessagesOut(m metrics.Scrape) {
	if svc.Stats.Groups.Len() > m.MaxSeries {
		m.Counter(descMessagesOut, svc.Stats.Get.Nums(), metrics.AllLabel, metrics.AllLabel, "false", "false")
		m.Counter(descThroughputOut, svc.Stats.Get.Size(), metrics.AllLabel, metrics.AllLabel, "false", "false")

		// Dead letters are still counted by group, because alerts name the group.
		dead := map[string]int64{}
		svc.Stats.Groups.Each(func(key string, g *stats.GroupStats) bool {
			_, group, _ := strings.Cut(key, names.TopicGroupSeparator)
			dead[group] += g.DLQ.Nums()
			return len(dead) < m.MaxSeries
		})
		for group, n := range dead {
			m.Counter(descDLQ, n, group, metrics.AllLabel, strconv.FormatBool(names.IsSystemGroup(group)))
		}
		return
	}

	counted := map[string]bool{}
	svc.Stats.Groups.Each(func(key string, g *stats.GroupStats) bool {
		topic, group, _ := strings.Cut(key, names.TopicGroupSeparator)
		system := svc.Meta.SystemLabel(group, topic)
		retry := strconv.FormatBool(names.IsRetryTopic(topic))
		m.Counter(descMessagesOut, g.Get.Nums(), topic, group, system, retry)
		m.Counter(descThroughputOut, g.Get.Size(), topic, group, system, retry)
		dead := g.DLQ.Nums()
		if dead > 0 || !names.IsRetryTopic(topic) {
			m.Counter(descDLQ, dead, group, topic, system)
		}
		counted[key] = true
		return len(counted) < m.MaxSeries
	})

	// Start the other counters of dead letters at 0. Prometheus sees no increase in a counter that first appears above
	// 0, so the first dead letter of a group would raise no alert.
	svc.Progress.EachConsumed(func(group, topic string) bool {
		key := topic + names.TopicGroupSeparator + group
		if !counted[key] && !names.IsRetryTopic(topic) {
			m.Counter(descDLQ, 0, group, topic, svc.Meta.SystemLabel(group, topic))
			counted[key] = true
		}
		return len(counted) < m.MaxSeries
	})
}

// collectStorage emits the positions and counters of the log, and the usage of its disk.
func (svc *Service) collectStorage(m metrics.Scrape) {
	s := svc.store.Stats()
	at := []string{"local", "disk"}
	m.Gauge(descStorageSize, float64(s.Visible-s.Min), at...)
	unflushed := max(s.Appended-s.Flushed, 0)
	m.Gauge(descFlushBehind, float64(unflushed), at...)
	undispatched := max(s.Visible-s.Dispatched, 0)
	m.Gauge(descDispatchBehind, float64(undispatched), at...)
	now := svc.Clock().UnixMilli()
	earliest := max(svc.store.Earliest(), 0)
	m.Gauge(descReserveTime, metrics.Age(now, earliest), at...)

	marks := map[string]int64{
		"appended":   s.Appended,
		"written":    s.Written,
		"flushed":    s.Flushed,
		"ackable":    s.Ackable,
		"visible":    s.Visible,
		"dispatched": s.Dispatched,
	}
	for mark, pos := range marks {
		m.Gauge(descPosition, float64(pos), mark)
	}

	m.Gauge(descMaxLoss, float64(s.MaxUnflushed))
	m.Counter(descFlushes, s.Flushes)
	// b.counter takes only integers.
	flushSeconds := time.Duration(s.FlushNanos).Seconds()
	m.Show(prometheus.MustNewConstMetric(descFlushTime, prometheus.CounterValue, flushSeconds))
	m.Counter(descWrites, s.Writes)
	m.Counter(descStalls, s.Stalls)
	m.Gauge(descMapped, float64(s.MappedBytes))
	m.Counter(descRemoved, s.RemovedBytes-s.ForcedBytes, "false")
	m.Counter(descRemoved, s.ForcedBytes, "true")
	stopped := 0.0
	if s.ForcedStopped {
		stopped = 1
	}
	m.Gauge(descFutile, stopped)

	svc.collectDisks(m)
}

// collectDisks emits the usage of the disks. One that gives no figures has no series, so that it does not look empty.
func (svc *Service) collectDisks(m metrics.Scrape) {
	c := svc.Conf()
	var ratios []float64
	for _, dir := range svc.storeDirs() {
		u, err := svc.FS.Usage(dir)
		if err != nil || u.Total <= 0 {
			continue
		}
		ratios = append(ratios, msgstore.UsedRatio(u))
		m.Gauge(descDirUsed, msgstore.UsedRatio(u), dir)
		if dir == c.StorePathCommitLog {
			m.Gauge(descDiskFree, float64(u.Avail))
		}
	}
	if len(ratios) > 0 {
		m.Gauge(descDiskUsed, slices.Max(ratios))
	}
}

// collectHealth emits the metrics for alerts. Each is a series of its own, whose name does not change with its value.
func (svc *Service) collectHealth(m metrics.Scrape) {
	conditions := svc.Health()
	for _, labels := range health.Series(conditions) {
		m.Gauge(descCondition, 1, labels[:]...)
	}
	ready := 0.0
	if reasons, _ := health.Lines(conditions); len(reasons) == 0 {
		ready = 1
	}
	m.Gauge(descCanWork, ready)
	m.Gauge(descDiffers, float64(len(svc.Reconfig.Differences())))
	known, all := svc.Register.Registrar.Registered()
	m.Gauge(descServers, float64(known), "true")
	m.Gauge(descServers, float64(all-known), "false")

	replicas := svc.lead.Replicas()
	m.Gauge(descInSync, float64(replicas.InSync))
	m.Gauge(descConnected, float64(replicas.Connected))
	m.Gauge(descExpected, float64(replicas.Expected))
}

// collectReplicas emits the role of this node and the state of the other nodes that have its log.
func (svc *Service) collectReplicas(m metrics.Scrape) {
	st := svc.lead.LogRole()
	leads := 0.0
	if st.IsLeader() {
		leads = 1
	}
	m.Gauge(descLeads, leads, st.Mode.Name, st.Name())
	m.Gauge(descEpoch, float64(st.Epoch))
	impaired := map[string]float64{svc.lead.Impairment().Part: 1}
	for _, part := range []string{"disk", "link"} {
		m.Gauge(descImpaired, impaired[part], part)
	}
	m.Gauge(descConfirm, float64(svc.lead.Confirmed()))
	for _, p := range svc.lead.Peers() {
		m.Gauge(descPeerLag, float64(p.LagBytes), p.ID, strconv.FormatBool(p.InSync))
		quiet := p.Quiet.Seconds()
		if p.Quiet < 0 {
			quiet = -1
		}
		m.Gauge(descPeerQuiet, quiet, p.ID)
		m.Counter(descPeerOut, p.BytesOut, p.ID)
	}
}

package broker

import (
	"errors"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/wire/codec"
)

// scraped is what Prometheus gets, a line a series.
func scraped(b *Broker) string {
	w := httptest.NewRecorder()
	b.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// Every name that dashboards for Apache 5.x draw is there, with its labels, and says what has happened.
func TestMetrics(t *testing.T) {
	b, p := startSmall(t)
	p.beat("client", "G", "T")
	for range 3 {
		p.send("T", 0, strings.Repeat("x", 2000))
	}
	p.dispatched()
	p.pull("G", "T", 0, 0, "*", 0)
	p.ask(request(codec.RequestUpdateConsumerOffset, "consumerGroup", "G", "topic", "T", "queueId", "0", "commitOffset", "1"), nil)
	p.ask(request(codec.RequestUpdateAndCreateTopic, "topic", "U", "defaultTopic", "TBW102", "readQueueNums", "1", "writeQueueNums", "1",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false"), nil)
	text := scraped(b)
	at := `cluster="DefaultCluster",node_id="broker-a",node_type="broker"`
	for _, want := range []string{
		`rocketmq_messages_in_total{` + at[:24] + `,is_system="false",message_type="normal",` + at[25:] + `,topic="T"} 3`,
		`rocketmq_messages_out_total{cluster="DefaultCluster",consumer_group="G",is_retry="false",is_system="false",` + at[25:] + `,topic="T"} 3`,
		`rocketmq_message_size_bucket{cluster="DefaultCluster",is_system="false",message_type="normal",` + at[25:] + `,topic="T",le="4096"} 3`,
		`rocketmq_consumer_lag_messages{cluster="DefaultCluster",consumer_group="G",is_retry="false",is_system="false",` + at[25:] + `,topic="T"} 2`,
		`rocketmq_consumer_connections{cluster="DefaultCluster",consume_mode="push",consumer_group="G",is_system="false",language="go",` + at[25:] + `,protocol_type="remoting",version="V5_3_3"} 1`,
		`rocketmq_producer_connections{cluster="DefaultCluster",language="go",` + at[25:] + `,protocol_type="remoting",version="V5_3_3"} 1`,
		`rocketmq_topic_create_execution_time_count{cluster="DefaultCluster",invocation_status="success",is_system="false",` + at[25:] + `} 1`,
		`rocketmq_processor_watermark{` + at + `,processor="send"} 0`,
		`rocketmq_rpc_latency_count{cluster="DefaultCluster",is_long_polling="false",` + at[25:] + `,protocol_type="remoting",request_code="heart_beat",response_code="success",result="success"} 1`,
		`rocketmq_broker_permission{` + at + `} 6`,
		`rmq_ready{` + at + `} 1`, `rmq_log_removed_bytes_total{` + at[:24] + `,forced="true",` + at[25:] + `} 0`,
		`rmq_name_servers{` + at[:24] + `,known="false",` + at[25:] + `} 0`, `rmq_replication_expected_replicas{` + at + `} 0`,
		`rmq_replication_leads{` + at[:24] + `,mode="async",` + at[25:] + `,role="leader"} 1`,
	} {
		require.Contains(t, text, want)
	}
	for _, name := range []string{
		"rocketmq_topic_number", "rocketmq_consumer_group_number", "rocketmq_throughput_in_total", "rocketmq_throughput_out_total",
		"rocketmq_consumer_lag_latency", "rocketmq_consumer_inflight_messages", "rocketmq_consumer_queueing_latency", "rocketmq_consumer_ready_messages",
		"rocketmq_storage_size", "rocketmq_storage_flush_behind_bytes", "rocketmq_storage_dispatch_behind_bytes", "rocketmq_storage_message_reserve_time",
		"rmq_disk_dir_used_ratio",
		"rmq_disk_used_ratio", "rmq_disk_free_bytes", "rmq_replication_in_sync_replicas", "rmq_replication_connected_replicas",
		"rmq_log_position_bytes", "rmq_log_max_unflushed_bytes", "rmq_replication_epoch",
		"rmq_replication_confirm_bytes", "rmq_processor_queue_wait_seconds", "process_resident_memory_bytes",
	} {
		require.Contains(t, text, "\n"+name, name)
	}
	reg := prometheus.NewPedanticRegistry() // which compares what is collected with what was described
	require.NoError(t, reg.Register(b))
	_, err := reg.Gather()
	require.NoError(t, err)
}

// What a load balancer is told, and why.
func TestHealth(t *testing.T) {
	b, err := New(Options{Settings: settings(t, t.TempDir())})
	require.NoError(t, err)
	require.Equal(t, []string{"the broker is starting or stopping"}, b.Ready())
	require.NotContains(t, scraped(b), "rocketmq_")
	require.NoError(t, b.Start(t.Context()))
	require.Empty(t, b.Ready())
	require.Empty(t, b.Alive())
	cause := errors.Join(engine.ErrPoisoned, errors.New("EIO"))
	b.store.Poison.Store(&cause)
	require.ErrorContains(t, errors.New(strings.Join(b.Alive(), "")), "EIO")
	require.Equal(t, b.Alive(), b.Ready())
	b.store.Poison.Store(nil)
	require.NoError(t, stopBroker(b))
	require.Len(t, b.Ready(), 1)

	b = startBroker(t, Options{Settings: settings(t, t.TempDir(), "namesrvAddr=127.0.0.1:1")})
	require.Eventually(t, func() bool {
		return len(b.Ready()) == 1 && strings.Contains(b.Ready()[0], "none of 1 name servers knows the broker")
	}, eventually, tick)
}

// A master that needs a slave is not ready without one, and a slave not without its master.
func TestReadyPair(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "brokerRole=SYNC_MASTER")})
	require.Len(t, b.Ready(), 1)
	require.Contains(t, b.Ready()[0], "no slave is in sync")
	text := scraped(b)
	for _, want := range []string{"rmq_ready{", "rmq_replication_in_sync_replicas{", "rmq_replication_connected_replicas{"} {
		require.Regexp(t, "(?m)^"+regexp.QuoteMeta(want)+".* 0$", text)
	}
	require.Regexp(t, "(?m)^rmq_replication_expected_replicas.* 1$", text)
}

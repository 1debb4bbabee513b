package metadata_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/tables"
	"rmq/remoting/protocol"
)

// testMeta has topics and groups over a heap file system, with the clock that moves them.
func testMeta(t testing.TB, fsys vfs.FS, conf string) (*metadata.Service, *brokertest.Clock) {
	t.Helper()
	clock := brokertest.NewClock()
	m := &metadata.Service{}
	require.NoError(t, m.LoadManagers(metadata.Alone(brokertest.Settings(t, conf), tables.NewFileMetaLog(fsys, "/store/config", nil), clock.Now)))
	return m, clock
}

// Proves which topics a broker has from the start, with which queues and permissions.
func TestSystemTopics(t *testing.T) {
	m, _ := testMeta(t, vfstest.NewHeap(), "")
	want := map[string][2]int32{ // queues, perm
		"TBW102": {8, 7}, "SELF_TEST_TOPIC": {1, 6}, "BenchmarkTest": {1024, 6}, "DefaultCluster": {16, 7}, "broker-a": {1, 7},
		"OFFSET_MOVED_EVENT": {1, 6}, "SCHEDULE_TOPIC_XXXX": {18, 6}, "DefaultCluster_REPLY_TOPIC": {1, 6},
		"rmq_sys_REVIVE_LOG_DefaultCluster": {8, 6}, "rmq_sys_SYNC_BROKER_MEMBER_broker-a": {1, 1},
		"RMQ_SYS_TRANS_HALF_TOPIC": {1, 6}, "RMQ_SYS_TRANS_OP_HALF_TOPIC": {1, 6}, "rmq_sys_wheel_timer": {1, 6},
	}
	got := map[string][2]int32{}
	for _, c := range m.Topics.All() {
		require.Equal(t, c.ReadQueueNums, c.WriteQueueNums)
		got[c.TopicName] = [2]int32{c.ReadQueueNums, c.Perm}
		require.True(t, m.Topics.IsSystem(c.TopicName), c.TopicName)
		require.Contains(t, m.Topics.SystemTopics(), c.TopicName)
	}
	require.Equal(t, want, got)
	require.False(t, m.Topics.IsSystem("T"))

	m, _ = testMeta(t, vfstest.NewHeap(), "autoCreateTopicEnable=false\nclusterTopicEnable=false\nbrokerTopicEnable=false\ntraceTopicEnable=true\ndefaultTopicQueueNums=3\n")
	require.Nil(t, m.Topics.Get("TBW102"))
	require.EqualValues(t, 1, m.Topics.Get("DefaultCluster").Perm)
	require.EqualValues(t, 1, m.Topics.Get("broker-a").Perm)
	require.EqualValues(t, 1, m.Topics.Get("RMQ_SYS_TRACE_TOPIC").WriteQueueNums)
}

// Proves what a topic that a message creates looks like, and when none is created.
func TestCreateOnSend(t *testing.T) {
	for _, tc := range []struct {
		name, conf, topic, template string
		queues                      int32
		unit                        bool
		want                        *protocol.TopicConfig
		err                         string
	}{
		{"as many queues as asked for", "", "T", "TBW102", 4, false, &protocol.TopicConfig{ReadQueueNums: 4, Perm: 6}, ""},
		{"not more than the template has", "", "T", "TBW102", 40, true, &protocol.TopicConfig{ReadQueueNums: 8, Perm: 6, TopicSysFlag: 1}, ""},
		{"not less than none", "", "T", "TBW102", -4, false, &protocol.TopicConfig{Perm: 6}, ""},
		{"another template", "", "T", "DefaultCluster", 99, false, &protocol.TopicConfig{ReadQueueNums: 16, Perm: 6}, ""},
		{"template without inheritance", "", "T", "SELF_TEST_TOPIC", 4, false, nil, "topic does not exist: T"},
		{"no such template", "", "T", "nope", 4, false, nil, "topic does not exist: T"},
		{"not allowed", "autoCreateTopicEnable=false\n", "T", "TBW102", 4, false, nil, "autoCreateTopicEnable=true"},
		{"bad name", "", "a b", "TBW102", 4, false, nil, "illegal characters"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m, _ := testMeta(t, vfstest.NewHeap(), tc.conf)
			before := m.Topics.DataVersion()
			c, err := m.Topics.CreateOnSend(t.Context(), tc.topic, tc.template, tc.queues, tc.unit)
			if tc.err != "" {
				require.ErrorContains(t, err, tc.err)
				require.Nil(t, m.Topics.Get(tc.topic))
				require.Equal(t, before, m.Topics.DataVersion())
				return
			}
			require.NoError(t, err)
			tc.want.TopicName, tc.want.TopicFilterType = tc.topic, "SINGLE_TAG"
			tc.want.WriteQueueNums, tc.want.Attributes = tc.want.ReadQueueNums, c.Attributes
			require.Equal(t, tc.want, c)
			require.Equal(t, before.Counter+1, m.Topics.DataVersion().Counter)
		})
	}
	// A template that was allowed once, before the key was turned off.
	fsys := vfstest.NewHeap()
	testMeta(t, fsys, "")
	m, _ := testMeta(t, fsys, "autoCreateTopicEnable=false\n")
	require.NotNil(t, m.Topics.Get("TBW102"))
	_, err := m.Topics.CreateOnSend(t.Context(), "T", "TBW102", 4, false)
	require.ErrorIs(t, err, metadata.ErrTopicNotExist)
}

// Proves that many senders of one new topic create it once, are all told of it when it is on disk, and
// that the listener hears of it before any of them goes on.
func TestCreateOnSendTogether(t *testing.T) {
	fsys := vfstest.NewHeap()
	m, _ := testMeta(t, fsys, "")
	before := m.Topics.DataVersion().Counter
	var mu sync.Mutex
	heard := map[string]int{}
	m.Topics.OnChange(func(_ context.Context, changed []*protocol.TopicConfig) {
		mu.Lock()
		defer mu.Unlock()
		for _, c := range changed {
			heard[c.TopicName]++
		}
	})
	const topics, senders = 20, 8
	var wg sync.WaitGroup
	errs := make(chan error, topics*senders)
	for i := range topics * senders {
		wg.Add(1)
		brokertest.Spawn(t, func() {
			defer wg.Done()
			_, err := m.Topics.CreateOnSend(context.Background(), fmt.Sprint("T", i%topics), "TBW102", 4, false)
			errs <- err
		})
	}
	wg.Wait()
	for range topics * senders {
		require.NoError(t, <-errs)
	}
	require.Len(t, heard, topics)
	require.Equal(t, before+topics, m.Topics.DataVersion().Counter)
	again, _ := testMeta(t, fsys.CrashImage(1), "")
	for i := range topics {
		require.Equal(t, 1, heard[fmt.Sprint("T", i)])
		require.NotNil(t, again.Topics.Get(fmt.Sprint("T", i)))
	}
	require.Equal(t, m.Topics.DataVersion(), again.Topics.DataVersion())
}

// Proves that only a change makes a new version, is told and saved.
func TestTopicPutAndDelete(t *testing.T) {
	m, _ := testMeta(t, vfstest.NewHeap(), "")
	told := 0
	m.Topics.OnChange(func(context.Context, []*protocol.TopicConfig) { told++ })
	v := m.Topics.DataVersion().Counter
	step := func(want int, err error) {
		t.Helper()
		require.NoError(t, err)
		require.Equal(t, want, told)
		require.Equal(t, v+int64(want), m.Topics.DataVersion().Counter)
	}
	a := protocol.NewTopicConfig("T", 4)
	step(1, m.Topics.Put(t.Context(), a))
	step(1, m.Topics.Put(t.Context(), protocol.NewTopicConfig("T", 4)))
	b := protocol.NewTopicConfig("T", 4)
	b.Attributes = map[string]string{"message.type": "FIFO"}
	step(2, m.Topics.Put(t.Context(), b))
	c := *b
	c.WriteQueueNums = 2
	step(3, m.Topics.Put(t.Context(), &c))
	require.Equal(t, c, *m.Topics.GetBytes([]byte("T")))
	had, err := m.Topics.DeleteAll(t.Context(), []string{"T"}, func() error { return nil })
	require.True(t, had)
	step(4, err)
	had, err = m.Topics.DeleteAll(t.Context(), []string{"T"}, func() error { return nil })
	require.False(t, had)
	step(4, err)
	require.Nil(t, m.Topics.Get("T"))
	step(5, m.Topics.BumpVersion(t.Context()))
}

// Proves what becomes of retry and dead-letter topics.
func TestInternalTopics(t *testing.T) {
	m, _ := testMeta(t, vfstest.NewHeap(), "")
	c, err := m.Topics.CreateRetry(t.Context(), "g", 3, false, true)
	require.NoError(t, err)
	require.Equal(t, protocol.TopicConfig{
		TopicName: "%RETRY%g", ReadQueueNums: 3, WriteQueueNums: 3, Perm: 6, TopicFilterType: "SINGLE_TAG", TopicSysFlag: 2, Attributes: c.Attributes,
	}, *c)
	c, err = m.Topics.CreateRetry(t.Context(), "g", 9, true, false)
	require.NoError(t, err)
	require.True(t, c.Order)
	require.EqualValues(t, 3, c.ReadQueueNums, "queues stay")
	c, err = m.Topics.CreateDLQ("g")
	require.NoError(t, err)
	require.Equal(t, []any{"%DLQ%g", int32(1), int32(6)}, []any{c.TopicName, c.WriteQueueNums, c.Perm})
}

// Creating many topics one after the other, saved each time: what every new topic of a producer costs.
func BenchmarkTopicCreate(b *testing.B) {
	m, _ := testMeta(b, vfstest.NewHeap(), "")
	for n := 0; b.Loop(); n++ {
		if _, err := m.Topics.CreateOnSend(b.Context(), fmt.Sprint("topic-", n), "TBW102", 4, false); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(m.Topics.Len()), "topics")
}

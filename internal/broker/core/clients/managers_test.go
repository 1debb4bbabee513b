package clients

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/memory"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/brokertest"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/stats"
	"rmq/internal/broker/core/tables"
	"rmq/remoting/protocol"
)

// testedManagers are the managers of a broker that has no store.
type testedManagers struct {
	*Service
	Topics *metadata.TopicConfigManager
	Groups *metadata.SubscriptionGroupManager
}

// testManagers are managers over a heap file system, with the clock that moves them.
func testManagers(t testing.TB, fsys vfs.FS, conf string) (*testedManagers, *brokertest.Clock) {
	t.Helper()
	clock := brokertest.NewClock()
	o := metadata.Alone(brokertest.Settings(t, conf), tables.NewFileMetaLog(fsys, "/store/config", nil), clock.Now)
	meta := &metadata.Service{}
	require.NoError(t, meta.LoadManagers(o))
	m := &testedManagers{&Service{Env: &env.Env{Stats: stats.New(clock.Now, memory.NewBudget(0, nil, nil))}, meta: meta}, meta.Topics, meta.Groups}
	require.NoError(t, m.loadManagers(o))
	return m, clock
}

// flush saves all tables.
func (m *testedManagers) flush() error {
	return errors.Join(m.SaveOnline(), m.Topics.Saver.Save(), m.Groups.Saver.Save(), m.Offsets.Save(), m.Locks.saver.Save())
}

// Proves that what every message asks for allocates nothing.
func TestManagersHotPathAllocs(t *testing.T) {
	m, _ := testManagers(t, vfstest.NewHeap(), "")
	require.NoError(t, m.Topics.Put(t.Context(), protocol.NewTopicConfig("T", 4)))
	require.NoError(t, m.Groups.Put(protocol.NewSubscriptionGroupConfig("g")))
	topic, group := []byte("T"), []byte("g")
	ts, gs := m.Stats.Topic(topic), m.Stats.Group(group, topic)
	m.Stats.Pulled(gs, 3, 1, 1, 1)
	m.Offsets.Commit(group, topic, 3, 1)
	n := int64(0)
	require.Zero(t, testing.AllocsPerRun(1000, func() {
		n++
		if m.Topics.GetBytes(topic) == nil || m.Groups.FindBytes(group) == nil || m.Consumers.FindBytes(group) != nil || m.Groups.ForbiddenBytes(group, topic) {
			panic("not found")
		}
		m.Offsets.Commit(group, topic, 3, n)
		m.Offsets.NotePull(group, topic, 3, n)
		m.Offsets.TakeReset(group, topic, 3)
		m.Offsets.Query(group, topic, 3)
		m.Stats.Sent(ts, 1, 100, 1)
		m.Stats.Pulled(m.Stats.Group(group, topic), 3, 1, 100, 1)
		m.Stats.Topic(topic)
	}))
}

// Proves that files of Apache 4.9 and 5.x are read: integer keys without quotes, members that we do not
// know, no state version, no attributes.
func TestApacheFilesRead(t *testing.T) {
	for _, dir := range []string{"apache49", "apache5"} {
		t.Run(dir, func(t *testing.T) {
			fsys := vfstest.NewHeap()
			require.NoError(t, fsys.MkdirAll("/store/config", 0o755))
			for _, name := range []string{metadata.TopicsName, metadata.GroupsName, OffsetsName} {
				b, err := os.ReadFile("testdata/config/" + dir + "/" + name + ".json")
				if errors.Is(err, os.ErrNotExist) {
					continue
				}
				require.NoError(t, err)
				f, err := fsys.OpenFile("/store/config/"+name+".json", os.O_CREATE|os.O_RDWR, 0o644)
				require.NoError(t, err)
				_, err = f.WriteAt(b, 0)
				require.NoError(t, err)
				require.NoError(t, f.Close())
			}
			check := func(m *testedManagers) {
				c := m.Topics.Get("Orders")
				require.NotNil(t, c)
				require.Equal(t, []any{int32(6), int32(4), int32(6), true}, []any{c.ReadQueueNums, c.WriteQueueNums, c.Perm, c.Order})
				g := m.Groups.Get("billing")
				require.NotNil(t, g)
				require.Equal(t, []any{int32(2), int32(5), false, true}, []any{g.RetryQueueNums, g.RetryMaxTimes, g.ConsumeBroadcastEnable, g.ConsumeEnable})
				require.Equal(t, map[int32]int64{0: 12, 1: 7, 3: 9007199254740993}, m.Offsets.Offsets("billing", "Orders"))
				require.Equal(t, map[int32]int64{0: 1}, m.Offsets.Offsets("billing", "%RETRY%billing"))
				if dir == "apache5" {
					require.Equal(t, map[string]string{"message.type": "FIFO"}, c.Attributes)
					require.True(t, m.Groups.Forbidden("billing", "Secret"))
				}
			}
			m, _ := testManagers(t, fsys, "")
			check(m)
			m.Offsets.bump()
			require.NoError(t, m.flush())
			again, _ := testManagers(t, fsys, "")
			check(again)
			require.Equal(t, m.Topics.DataVersion(), again.Topics.DataVersion())
		})
	}
}

package broker

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/memory"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/server/health"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that the lower of the key and the limit of the process applies.
func TestLowerMemoryLimitWins(t *testing.T) {
	for key, want := range map[string]memory.Limit{"0": 256 << 20, "128M": 128 << 20, "2G": 256 << 20} {
		b, err := New(Options{FS: vfstest.NewHeap(), Settings: settings(t, "/store", "memoryLimit="+key), MemoryLimit: 256 << 20})
		require.NoError(t, err)
		require.Equal(t, want, b.Budget().Limit)
		require.Equal(t, want.Of(memory.Entries), b.env.EngineOptions().QueueCache)
	}
}

// Proves that while memory is short nothing new is made, with the reason in the response; that all which exists is served; and that
// this ends with the shortage.
func TestShortMemoryStopsGrowth(t *testing.T) {
	t.Parallel()
	b, m := startChats(t, "memoryLimit=256M")
	p := m.peer
	p.say("old", "a")
	until(t, "the index has the lite topic", func() bool { return b.receive.Lites.Count() == 1 })
	for range 1100 {
		p.send("T", 0, "m")
	}
	p.dispatched()
	for open := 0; open < 1024; {
		open += len(p.pop(popRequest("hoarder", "T", time.Hour, 0, "initMode=0")))
	}
	require.NotEmpty(t, p.pop(popRequest("modest", "T", time.Hour, 0, "initMode=0")))

	growth := map[string]func() *codec.Command{
		"the new topic Sent":           func() *codec.Command { return sendRequest("Sent", 0, "m") },
		"the new topic Made":           func() *codec.Command { return topicRequest("Made") },
		"a new lite topic":             func() *codec.Command { return sendRequest(chats, 0, "m", message.PropLiteTopic, "new") },
		"the new consumer group late":  func() *codec.Command { return popRequest("late", "T", time.Hour, 0, "initMode=0") },
		"modest in the topic " + chats: func() *codec.Command { return pullRequest("modest", chats, 0, 0, "*", 0) },
		"more queues of the topic T":   func() *codec.Command { return topicRequest("T", "writeQueueNums", "64") },
		"consumer group hoarder":       func() *codec.Command { return popRequest("hoarder", "T", time.Hour, 0) },
	}
	b.Budget().Charge(memory.Connection, 7000)
	b.receive.Pops.CountOpen()
	require.True(t, has(b, health.MemoryFull))
	for what, req := range growth {
		err := p.call(req()).Err()
		require.ErrorContains(t, err, what)
		require.ErrorContains(t, err, "raise the memory limit")
	}
	p.say("old", "b")
	p.send("T", 0, "m")
	require.NotEmpty(t, p.pop(popRequest("modest", "T", time.Hour, 0)))

	b.Budget().Charge(memory.Connection, -7000)
	b.receive.Pops.CountOpen()
	require.False(t, has(b, health.MemoryFull))
	for what, req := range growth {
		require.NoError(t, p.call(req()).Err(), what)
	}
}

// Proves that a query by key has all large messages that fit into its memory, names the rest, and returns its memory.
func TestLargeQuery(t *testing.T) {
	t.Parallel()
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "memoryLimit=128M", "mappedFileSizeCommitLog=8M", "maxMessageSize=4M")})
	p := connect(t, b)
	for range 6 {
		p.send("T", 0, strings.Repeat("x", 900<<10), "KEYS", "k")
	}
	p.dispatched()
	resp := p.ask(request(codec.RequestQueryMessage, "topic", "T", "key", "k", "maxNum", "32",
		"beginTimestamp", "0", "endTimestamp", "9999999999999"), nil)
	require.Len(t, parseRecords(t, resp.Body), 4)
	require.Contains(t, string(resp.Remark), "the last 2 of 6 messages are left out, because a response has at most 4096 KiB")
	until(t, "the memory is back", func() bool { return b.Budget().Out.Used() == 0 })
}

// Proves that a page of many blocks, some in memory and some in the spool, has the series that a registry would gather.
func TestScrapeInBlocks(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t, "memoryLimit=128M")
	var topics []*protocol.TopicConfig
	for i := range 300 {
		topics = append(topics, &protocol.TopicConfig{TopicName: fmt.Sprint(strings.Repeat("t", 100), i), ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6})
	}
	require.NoError(t, b.meta.Topics.Put(t.Context(), topics...))
	for _, c := range topics {
		p.send(c.TopicName, 0, "m")
	}
	out := b.Budget().Out
	const left = 100 << 10
	var kept int64
	for ; kept < out.Limit()/2-left; kept += 1024 {
		require.True(t, out.Keep(1024))
	}

	w := httptest.NewRecorder()
	b.Metrics().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	parser := expfmt.NewTextParser(model.LegacyValidation)
	page, err := parser.TextToMetricFamilies(w.Body)
	require.NoError(t, err)
	require.Equal(t, kept, out.Used())
	require.Zero(t, out.Spool.Used())

	registry := prometheus.NewRegistry()
	registry.MustRegister(b)
	want, err := registry.Gather()
	require.NoError(t, err)
	large := 0
	for _, f := range want {
		if len(f.Metric) >= len(topics) {
			large++
			require.Equal(t, f.GetType(), page[f.GetName()].GetType(), f.GetName())
			require.Len(t, page[f.GetName()].GetMetric(), len(f.Metric), f.GetName())
		}
	}
	require.Greater(t, large, 2)
}

// Proves that each request for which the broker reads a large message waits for its memory, needs no second helping while it has
// one, and returns it.
func TestLargeRecordsWaitForMemory(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t, "memoryLimit=128M", "mappedFileSizeCommitLog=64M", "maxMessageSize=4M")
	records := b.Budget().Records
	body := strings.Repeat("x", int(records.Limit()))
	p.send("t", 0, body, "KEYS", "k")
	first := p.await("t", 0, 0)
	taken := p.pop(popRequest("g", "t", time.Hour, 0, "initMode=0"))
	require.Len(t, taken, 1)
	commit := ended(t, p.ask(half("t", body), nil), message.FlagCommit)
	dead := codec.NewRequest(codec.RequestAckMessage)
	codec.EncodeExt(dead, codec.AckMessageHeader{ConsumerGroup: "g", Topic: "t", ExtraInfo: taken[0].receipt, DeadLetter: true})

	for _, c := range []struct {
		name string
		req  *codec.Command
	}{
		{"retry", sendBackRequest(&first, "g", 18)},
		{"dead letter", sendBackRequest(&first, "g", -1)},
		{"dead letter of a pop", dead},
		{"commit", commit},
		{"repeated commit", commit.Clone()},
		{"view", request(codec.RequestViewMessageByID, "offset", fmt.Sprint(first.PhysicalOffset))},
		{"query", request(codec.RequestQueryMessage, "topic", "t", "key", "k", "maxNum", "1", "beginTimestamp", "0", "endTimestamp", "9999999999999")},
		{"search by time", request(codec.RequestSearchOffsetByTimestamp, "topic", "t", "queueId", "0", "timestamp", "1")},
	} {
		release := b.Budget().Reserve(int(records.Limit()))
		done := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second) // the budget ends a deadlock after 10 s
			defer cancel()
			resp, err := p.conn.Call(ctx, c.req)
			if err == nil {
				err = resp.Err()
			}
			done <- err
		}()
		until(t, c.name+" waits", records.Contended)
		connect(t, b).send("small", 0, "others are served")
		release()
		require.NoError(t, <-done, c.name)
		until(t, c.name+" has returned its memory", func() bool { return records.Used() == 0 })
	}
}

// Proves that statistics make way for other state, those of idle groups first.
func TestStatisticsGoFirst(t *testing.T) {
	t.Parallel()
	b, p := startSmall(t, "memoryLimit=128M")
	p.send("T", 0, "m")
	p.awaitAs("busy", "T", 0, 0)
	b.env.Stats.Group([]byte("idle"), []byte("T"))
	b.budget.Recount()
	require.Equal(t, 2, b.env.Stats.Groups.Len())

	b.Budget().Charge(memory.Connection, 4000)
	b.budget.Recount()
	_, kept := b.env.Stats.Groups.Get("T@busy")
	require.True(t, kept)
	require.Equal(t, 1, b.env.Stats.Groups.Len())
}

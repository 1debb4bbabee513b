package broker

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/broker/addon/delay"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that a message arrives when it was asked to, by whichever property, in its own queue and with what the client set; and
// that one which waits while the broker is started again does too.
func TestTimedMessages(t *testing.T) {
	t.Parallel()
	o := Options{Settings: settings(t, t.TempDir(), "recallMessageEnable=true")}
	b := startBroker(t, o)
	p := connect(t, b)
	began := time.Now()
	due := began.Add(1500 * time.Millisecond)
	p.send("T", 1, "at", "TIMER_DELIVER_MS", strconv.FormatInt(due.UnixMilli(), 10), "KEYS", "k")
	p.send("T", 2, "in", "TIMER_DELAY_MS", "300", "TAGS", "A")
	p.send("T", 3, "late", "TIMER_DELIVER_MS", strconv.FormatInt(began.UnixMilli()-1, 10))
	require.Equal(t, "late", string(p.await("T", 3, 0).Body))
	r := p.await("T", 2, 0)
	require.Equal(t, "in", string(r.Body))
	require.Equal(t, "A", string(r.Properties.Get("TAGS")))
	require.GreaterOrEqual(t, r.StoreTimestamp, began.UnixMilli()+300)
	require.Eventually(t, func() bool { // unless this machine is so busy that the other one has arrived too
		return maps.Equal(map[string]int64{"T": 1}, b.delay.Timer.State().Waiting) || time.Now().After(due)
	}, eventually, time.Millisecond)

	require.NoError(t, stopBroker(b))
	b = startBroker(t, o)
	p = connect(t, b)
	r = p.await("T", 1, 0)
	require.Equal(t, "at", string(r.Body))
	require.GreaterOrEqual(t, r.StoreTimestamp, due.UnixMilli())
	require.Equal(t, "k", string(r.Properties.Get("KEYS")))
	_, high, _ := b.store.QueueRange("T", 2)
	require.EqualValues(t, 1, high, "delivered again")
	waits(t, b, nil)
	require.Regexp(t, `rocketmq_timing_messages{.*topic="T"} 0`, scraped(b))
}

// waits requires what waits, by topic. A message is counted out just after it has arrived.
func waits(t *testing.T, b *Broker, want map[string]int64) {
	t.Helper()
	require.Eventually(t, func() bool { return maps.Equal(want, b.delay.Timer.State().Waiting) }, eventually, time.Millisecond, "%v", want)
}

// What is refused of a timed message, and how.
func TestTimedMessageChecks(t *testing.T) {
	_, p := startSmall(t, "timerMaxDelaySec=60")
	for _, c := range []struct{ name, value, want string }{
		{"TIMER_DELAY_SEC", "61", "60000ms"}, {"TIMER_DELAY_MS", "60001", "timerMaxDelaySec"}, {"TIMER_DELAY_SEC", "soon", "TIMER_DELAY_SEC"},
		{"TIMER_DELAY_SEC", "9223372036854775807", "60000ms"}, {"TIMER_DELIVER_MS", fmt.Sprint(time.Now().UnixMilli() + 100_000), "60000ms"},
	} {
		require.Contains(t, p.require(p.call(sendRequest("T", 0, "x", c.name, c.value)), protocol.ResponseMessageIllegal), c.want)
	}
}

// Proves that a recalled message does not arrive, and others that are due with it do.
func TestRecall(t *testing.T) {
	var shift atomic.Int64
	clock := func() time.Time { return time.Now().Add(time.Duration(shift.Load())) }
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "recallMessageEnable=true"), Clock: clock})
	p := connect(t, b)
	due := strconv.FormatInt(clock().Add(time.Hour).UnixMilli(), 10)
	handle := p.send("T", 0, "recalled", "TIMER_DELIVER_MS", due, message.PropUniqKey, "U1").GetString("recallHandle")
	p.send("T", 0, "other", "TIMER_DELIVER_MS", due, message.PropUniqKey, "U2")
	recall := func(topic, handle string) *codec.Command {
		req := codec.NewRequest(codec.RequestRecallMessage)
		codec.EncodeExt(req, &codec.RecallMessageHeader{Group: "G", Topic: topic, Handle: handle})
		return p.call(req)
	}
	resp := recall("T", handle)
	p.require(resp, protocol.ResponseSuccess)
	require.Equal(t, "U1", resp.GetString("msgId"))
	p.require(recall("T", "nonsense"), protocol.ResponseIllegalOperation)
	p.require(recall("nowhere", handle), protocol.ResponseTopicNotExist)
	p.send("T", 0, "recalled by a message, as before 5.3.2", "TIMER_DELIVER_MS", due, message.PropUniqKey, "U3")
	p.send("T", 0, "x", "TIMER_DELIVER_MS", due, message.PropTimerRecall, "U3")
	for _, of := range []string{"U2", "T+U2"} { // who may send to one topic recalls nothing from another
		p.send("U", 0, "x", "TIMER_DELIVER_MS", due, message.PropTimerRecall, of)
	}
	p.ask(configUpdate("brokerPermission=4\nallowRecallWhenBrokerNotWriteable=false"), nil)
	p.require(recall("T", handle), protocol.ResponseServiceNotAvailable)
	p.ask(configUpdate("brokerPermission=6"), nil)
	p.dispatched()
	until(t, "the timer has read the recalls", func() bool { return b.delay.Timer.Progress().Unread == 0 })
	shift.Store(int64(time.Hour))
	b.delay.Timer.Arrive() // it sleeps by another clock
	require.Equal(t, "other", string(p.await("T", 0, 0).Body))
	require.Contains(t, p.require(recall("T", handle), protocol.ResponseIllegalOperation), "too late")
	waits(t, b, nil)
	_, high, _ := b.store.QueueRange("T", 0)
	require.EqualValues(t, 1, high)
}

// Proves that what waits is counted by topic, and that a slave of either kind learns how far delivery is.
func TestTimerRequests(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "x", "TIMER_DELAY_SEC", "100")
	p.send("U", 0, "x", "TIMER_DELAY_SEC", "200")
	p.send("U", 0, "x", "TIMER_DELAY_SEC", "300")
	p.send("U", 0, "now", "TIMER_DELAY_MS", "1")
	p.await("U", 0, 0)
	waits(t, b, map[string]int64{"T": 1, "U": 2})
	require.Regexp(t, `"T":\{"count":1,"timeStamp":\d+\}.*"U":\{"count":2`, string(p.ask(request(codec.RequestGetTimerMetrics), nil).Body))
	require.Len(t, p.ask(request(codec.RequestGetTimerCheckPoint), nil).Body, 56)
	text := scraped(b)
	for _, want := range []string{`rocketmq_timer_message_snapshot{.*timer_bound_s="300"} 3`, `rocketmq_timer_dequeue_lag{.*} 3`, `rocketmq_timing_messages{.*topic="U"} 2`} {
		require.Regexp(t, want, text)
	}
	p.ask(with(request(codec.RequestSwitchTimerEngine), "E_T", "F"), nil)
	require.Contains(t, p.refused(with(request(codec.RequestSwitchTimerEngine), "E_T", "R"), protocol.ResponseSystemError), "no RocksDB")
}

// Proves that delivery, and the taking in of new messages, can be stopped for a while, and that nothing is lost by it.
func TestTimerStops(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"timerStopEnqueue", "timerStopDequeue"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			_, p := startSmall(t, key+"=true")
			p.send("T", 0, "x", "TIMER_DELAY_MS", "1")
			got := p.pull("tool", "T", 0, 0, "*", 200*time.Millisecond)
			require.NotEqual(t, protocol.ResponseSuccess, got.code)
			p.ask(configUpdate(key+"=false"), nil)
			p.await("T", 0, 0)
		})
	}
}

// configUpdate is a change of keys at run time.
func configUpdate(text string) *codec.Command {
	req := request(codec.RequestUpdateBrokerConfig)
	req.Body = []byte(text)
	return req
}

// Proves that messages that wait in the directory of an Apache broker arrive, that those it had delivered do not come again, and
// that what waits when timerHandOver is set stands where such a broker begins to read.
func TestTimerApache(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	// On a disk that is nearly full, as that of this machine may be, what waits is written to the log again early.
	fsys := vfstest.NewFaulty(vfs.OS, vfstest.Rule{Op: vfs.OpUsage, Full: 10, Onward: true})
	o := Options{Settings: settings(t, dir), FS: fsys}
	b := startBroker(t, o)
	p := connect(t, b)
	p.send("T", 0, "delivered", "TIMER_DELAY_MS", "1")
	p.await("T", 0, 0)
	due := time.Now().Add(2 * time.Second)
	p.send("T", 0, "waits", "TIMER_DELIVER_MS", strconv.FormatInt(due.UnixMilli(), 10))
	require.Eventually(t, func() bool { return b.delay.Timer.State().Read == 2 }, eventually, time.Millisecond)
	require.NoError(t, stopBroker(b))

	// An Apache broker has no state of ours, and its queue has hashes of tags where ours has times.
	require.NoError(t, os.Remove(filepath.Join(dir, "config", names.TimerName+".json")))
	queue := filepath.Join(dir, "consumequeue", message.TopicTimer, "0", "00000000000000000000")
	text, err := os.ReadFile(queue)
	require.NoError(t, err)
	clear(text[12:20])
	clear(text[32:40])
	require.NoError(t, os.WriteFile(queue, text, 0o644))
	check, err := os.ReadFile(filepath.Join(dir, "config", "timercheck"))
	require.NoError(t, err)
	require.True(t, delay.OwnCheckpoint(check), "as this broker has written it")
	binary.BigEndian.PutUint64(check[0:], uint64(due.UnixMilli()/1000*1000-1000)) // after the first one and before the other
	binary.BigEndian.PutUint64(check[16:], 2)
	require.False(t, delay.OwnCheckpoint(check), "as Apache's broker has left it")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "config", "timercheck"), check, 0o644))
	b = startBroker(t, o)
	p = connect(t, b)
	r := p.await("T", 0, 1)
	require.Equal(t, "waits", string(r.Body))
	require.GreaterOrEqual(t, r.StoreTimestamp, due.UnixMilli())

	p.send("T", 0, "for Apache", "TIMER_DELAY_SEC", "100")
	p.ask(configUpdate("timerHandOver=true"), nil)
	require.Eventually(t, func() bool {
		st := b.delay.Timer.State()
		return st.Low == 3 && st.Read == 4
	}, eventually, time.Millisecond)
	require.NoError(t, stopBroker(b))
	check, err = os.ReadFile(filepath.Join(dir, "config", "timercheck"))
	require.NoError(t, err)
	require.Len(t, check, 4096)
	require.EqualValues(t, 3, binary.BigEndian.Uint64(check[16:]))
}

// Proves that messages which waited while their topic got fewer queues come where consumers read.
func TestWaitingForFewerQueues(t *testing.T) {
	t.Parallel()
	_, p := startSmall(t, "messageDelayLevel=1s")
	topic := func(queues string) *codec.Command {
		return topicRequest("Less", "readQueueNums", queues, "writeQueueNums", queues)
	}
	p.ask(topic("4"), nil)
	p.send("Less", 1, "timed", "TIMER_DELAY_MS", "1000")
	p.send("Less", 2, "delayed", "DELAY", "1")
	sent := p.call(with(half("Less", "paid"), "e", "3"))
	p.require(sent, protocol.ResponseSuccess)
	p.ask(topic("1"), nil)
	p.require(p.call(ended(t, sent, message.FlagCommit)), protocol.ResponseSuccess)
	var got []string
	for i := range int64(3) {
		got = append(got, string(p.await("Less", 0, i).Body))
	}
	require.ElementsMatch(t, []string{"timed", "delayed", "paid"}, got)
}

package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/disk/evidence"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Proves that timed, delayed, half and popped messages outlast a leader that does not use their bucket, that they hold up
// no later ones meanwhile, and that each arrives once.
func TestWaitingMessagesOutlastAbsentBucket(t *testing.T) {
	t.Parallel()
	dir, clock := t.TempDir(), new(movedClock)
	keys := slices.Concat(smallDisk, []string{"tieredStoreFilePath=" + t.TempDir(), "messageDelayLevel=1m"})
	var p *peer
	restart := func(level string) {
		if p != nil {
			require.NoError(t, stopBroker(p.b))
		}
		p = connect(t, startBroker(t, Options{Clock: clock.now, Settings: settings(t, dir, append(keys, "tieredStorageLevel="+level)...)}))
	}
	send := func(body string) *codec.Command {
		p.send("Timed", 0, body, "TIMER_DELAY_SEC", "60")
		p.send("Delayed", 0, body, "DELAY", "1")
		return p.ask(half("Paid", body, "UNIQ_KEY", body), nil)
	}
	arrived := func(want ...string) {
		for _, topic := range []string{"Timed", "Delayed", "Paid"} {
			p.await(topic, 0, int64(len(want)-1))
			require.Equal(t, want, p.readAll(topic, 0, "*"), topic)
		}
	}
	restart("NOT_IN_DISK")
	old := send("old")
	p.send("Jobs", 0, "job")
	require.Len(t, p.pop(popRequest("P", "Jobs", time.Minute, 0, "initMode=0")), 1)
	p.evict()
	keys = append(keys, "fileReservedSize=0")

	restart("DISABLE")
	p.ask(ended(t, send("new"), message.FlagCommit), nil)
	clock.move(2 * time.Minute)
	p.b.delay.Timer.Arrive()
	arrived("new")
	require.NotEmpty(t, p.pending("Delayed").Unknown, "unreadable messages may be pending")
	require.Empty(t, p.pop(popRequest("P", "Jobs", time.Minute, 0)))
	reset := request(codec.RequestInvokeBrokerToResetOffset, "group", "P", "topic", "Jobs", "timestamp", "1", "isForce", "true")
	require.Contains(t, p.refused(reset, protocol.ResponseSystemError), "DISABLE")

	restart("NOT_IN_DISK")
	clock.move(2 * time.Minute)
	p.ask(ended(t, old, message.FlagCommit), nil)
	arrived("new", "old")
	require.Len(t, p.pop(popRequest("P", "Jobs", time.Minute, 0)), 1)

	// What the bucket would have expired is gone without it too.
	clock.move(100 * time.Hour)
	restart("DISABLE")
	require.Equal(t, protocol.ResponsePullOffsetMoved, p.pull("G", "Jobs", 0, 0, "*", 0).code)
}

// Proves that a waiting timed message is not written again just because it has left the disk.
func TestTimersDoNotFeedTheBucket(t *testing.T) {
	t.Parallel()
	clock := new(movedClock)
	s := settings(t, t.TempDir(), slices.Concat(smallDisk, []string{"tieredStoreFilePath=" + t.TempDir()})...)
	p := connect(t, startBroker(t, Options{Clock: clock.now, Settings: s}))
	p.send("T", 0, "waits", "TIMER_DELAY_SEC", "200000")
	p.evict()
	timers := p.b.delay.Timer
	timers.SetMaster(false)
	for copies, later := range []time.Duration{time.Hour, 36 * time.Hour} {
		clock.move(later)
		_, err := timers.Step(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, copies, timers.State().Low)
	}
}

// Proves that messages which retention removes are no lag, and that the loss of delayed and unconsumed ones is reported.
func TestLossesByRetentionAreReported(t *testing.T) {
	t.Parallel()
	var said complaints
	s := settings(t, t.TempDir(), slices.Concat(smallDisk, []string{"messageDelayLevel=1h"})...)
	p := connect(t, startBroker(t, Options{Logger: evidence.Counting(said.logger()), Settings: s}))
	p.sendNumbered("T", 10)
	p.send("T", 0, "delayed", "DELAY", "1")
	p.b.clients.Offsets.Commit([]byte("G"), []byte("T"), 0, 3)
	p.evict()

	at := p.b.progress.ProgressOf("G", "T", 0)
	require.Equal(t, at.End, at.Next)
	for _, group := range []string{"G", "G", "New"} {
		require.Equal(t, protocol.ResponsePullOffsetMoved, p.pull(group, "T", 0, 3, "*", 0).code)
	}
	require.EqualValues(t, 7, evidence.MoveOffset.Total(p.b.env.Log))
	require.Equal(t, 1, said.count("lost unconsumed messages"))
	p.b.delay.Schedule.Arrive()
	until(t, "the delayed message is counted", func() bool { return evidence.DropWaiting.Total(p.b.env.Log) == 1 })
	require.EqualValues(t, 1, p.b.store.Damage.Passed.Load())
}

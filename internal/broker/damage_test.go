package broker

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// spoil flips a bit of text in the log of a broker.
func spoil(t *testing.T, dir, text string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "commitlog", "*"))
	require.NoError(t, err)
	for _, name := range files {
		log, err := os.ReadFile(name)
		require.NoError(t, err)
		if at := bytes.Index(log, []byte(text)); at >= 0 {
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = f.WriteAt([]byte{log[at] ^ 1}, int64(at))
			require.NoError(t, errors.Join(err, f.Close()))
			return
		}
	}
	t.Fatalf("%q is not in the log of %s", text, dir)
}

// consume reads a queue to its end as a stock consumer does, going on where each answer says.
func (p *peer) consume(topic string, queue int, offset int64) (bodies []string) {
	p.tb.Helper()
	for {
		got := p.pull("G", topic, queue, offset, "*", 0)
		require.Contains(p.tb, []protocol.ResponseCode{protocol.ResponseSuccess, protocol.ResponsePullNotFound, protocol.ResponsePullRetryImmediately}, got.code, got.remark)
		if bodies = append(bodies, got.bodies()...); got.code == protocol.ResponsePullNotFound {
			return bodies
		}
		require.Greater(p.tb, got.header.NextBeginOffset, offset, "no progress")
		offset = got.header.NextBeginOffset
	}
}

// Proves that damaged records cost only themselves: consumers of their queue and the delayed messages after them go on,
// and the broker counts each of them once.
func TestDamagedMessagesArePassedOver(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := startBroker(t, Options{Settings: settings(t, dir, "messageDelayLevel=1h")})
	p := connect(t, b)
	for _, body := range []string{"zero", "one", "two", "three", "four"} {
		p.send("T", 0, "plain "+body)
		p.send("U", 0, "delayed "+body, "DELAY", "1")
	}
	p.dispatched()
	require.NoError(t, stopBroker(b))
	for _, body := range []string{"plain zero", "plain two", "plain three", "delayed zero", "delayed two"} {
		spoil(t, dir, body)
	}

	b = startBroker(t, Options{Settings: settings(t, dir, "messageDelayLevel=1s")})
	p = connect(t, b)
	for range 2 {
		require.Equal(t, []string{"plain one", "plain four"}, p.consume("T", 0, 0))
	}
	for offset := range int64(3) {
		p.await("U", 0, offset)
	}
	require.Equal(t, []string{"delayed one", "delayed three", "delayed four"}, p.consume("U", 0, 0))
	require.EqualValues(t, 5, b.store.Damage.Passed.Load())
}

// Proves that the gaps which lost messages leave in a rebuilt queue make no delayed or timed message come twice.
func TestGapsInQueuesOfWaitingMessages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	waiting := settings(t, dir, "messageDelayLevel=1h", "timerStopDequeue=true")
	b := startBroker(t, Options{Settings: waiting})
	p := connect(t, b)
	for _, body := range []string{"zero", "one", "two", "three", "four"} {
		p.send("D", 0, "delayed "+body, "DELAY", "1")
		p.send("T", 0, "timed "+body, "TIMER_DELAY_MS", "1000")
	}
	p.send("U", 0, "the end")
	p.dispatched()
	require.NoError(t, stopBroker(b))
	for _, body := range []string{"delayed zero", "delayed two", "timed zero", "timed two"} {
		spoil(t, dir, body)
	}
	b = startBroker(t, Options{Settings: waiting})
	require.NotZero(t, connect(t, b).scrub().Lost) // the delay or the timer service may find them first
	require.NoError(t, stopBroker(b))
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "consumequeue")))

	p = connect(t, startBroker(t, Options{Settings: settings(t, dir, "messageDelayLevel=1s")}))
	// Both kinds come in order, so a duplicate would come before these.
	p.send("D", 0, "delayed five", "DELAY", "1")
	p.send("T", 0, "timed five", "TIMER_DELAY_MS", "1000")
	for topic, kind := range map[string]string{"D": "delayed ", "T": "timed "} {
		for offset := range int64(4) {
			p.await(topic, 0, offset)
		}
		require.Equal(t, []string{kind + "one", kind + "three", kind + "four", kind + "five"}, p.consume(topic, 0, 0))
	}
}

// Proves that a master gives out a damaged message from the copy of its slave, and has it again afterwards.
func TestDamagedMessageComesFromSlave(t *testing.T) {
	dir := t.TempDir()
	s := settings(t, dir, "brokerRole=SYNC_MASTER")
	b := startBroker(t, Options{Settings: s})
	slave := startBroker(t, Options{Settings: settings(t, t.TempDir(), "brokerRole=SLAVE", "brokerId=1",
		"haMasterAddress="+b.env.Conf().Address("127.0.0.1", b.env.Conf().HAListenPort))})
	connected := func() bool { return len(b.lead.Peers()) == 1 && b.lead.Peers()[0].InSync }
	require.Eventually(t, connected, eventually, time.Millisecond)
	p := connect(t, b)
	for _, body := range []string{"zero", "one", "two"} {
		p.send("T", 0, "plain "+body)
	}
	p.send("U", 0, strings.Repeat("x", 10_000)) // the end of the log is what both compare when they meet
	connect(t, slave).dispatched()
	require.NoError(t, stopBroker(b))
	spoil(t, dir, "plain one")

	b = startBroker(t, Options{Settings: s})
	require.Eventually(t, connected, eventually, time.Millisecond)
	require.Equal(t, []string{"plain zero", "plain one", "plain two"}, connect(t, b).consume("T", 0, 0))
	require.Zero(t, b.store.Damage.Passed.Load())
	require.NoError(t, stopBroker(slave))
	require.Equal(t, []string{"plain one", "plain two"}, connect(t, b).consume("T", 0, 1))
}

// Proves that a message that was accepted is delivered and retried although maxMessageSize has been lowered since.
func TestSmallerLimitKeepsStoredMessages(t *testing.T) {
	dir := t.TempDir()
	big := strings.Repeat("x", 500_000)
	b := startBroker(t, Options{Settings: settings(t, dir, "messageDelayLevel=1h")})
	p := connect(t, b)
	p.send("T", 0, big, "DELAY", "1")
	p.send("T", 0, "after it", "DELAY", "1")
	p.dispatched()
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir, "messageDelayLevel=1s", "maxMessageSize=1000")})
	p = connect(t, b)
	p.require(p.call(sendRequest("T", 0, big)), protocol.ResponseMessageIllegal)
	stored := p.await("T", 0, 0)
	require.Len(t, stored.Body, len(big))
	require.Equal(t, "after it", string(p.await("T", 0, 1).Body))
	p.pull("G", "T", 0, 0, "*", 0)
	p.require(p.call(sendBackRequest(&stored, "G", 0)), protocol.ResponseSuccess)
}

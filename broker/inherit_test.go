package broker

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/broker/timer"
	"rmq/internal/lab/labtest"
	"rmq/message"
)

// Proves that acknowledgements of both forms end a delivery in any order, and only the delivery that they name.
func TestReviveLog(t *testing.T) {
	log := reviveLog{}
	for _, r := range [][2]string{
		{"ack", `{"ao":10,"c":"g","pt":1,"q":2,"so":10,"t":"T"}`},
		{"ck", `{"bm":2,"c":"g","d":[0,1,4,5,7,9],"n":6,"pt":1,"q":2,"so":10,"t":"T"}`},
		{"bAck", `{"aol":[14,15],"c":"g","pt":1,"q":2,"so":10,"t":"T"}`},
		{"ack", `{"ao":17,"c":"g","pt":2,"q":2,"so":10,"t":"T"}`},
		{"ck", `{"bm":0,"c":"old","n":2,"pt":1,"q":0,"so":3,"t":"T"}`},
		{"ck", `not JSON`},
	} {
		tag := message.AppendProperty(message.Properties(nil), message.PropTags, r[0])
		log.add(&message.Record{Topic: []byte(reviveTopicPrefix + "c"), Properties: tag, Body: []byte(r[1])})
	}
	require.Equal(t, map[groupQueue][]int64{{"g", "T", 2}: {17, 19}, {"old", "T", 0}: {3, 4}}, log.open())
}

// Proves that Apache's retry topics of both forms are told from the ordinary retry topic of a group with a similar name.
func TestSplitRetry(t *testing.T) {
	b, p := startSmall(t)
	p.send("b_T", 0, "x")
	p.send("T", 0, "x")
	b.Groups.Find("a")
	b.Groups.Find("a_T")
	b.Offsets.Commit([]byte("a_b"), []byte("%RETRY%a_b_T"), 0, 0)
	for retry, want := range map[string][2]string{
		"%RETRY%a_b_T": {"a_b", "T"}, "%RETRY%a+b_T": {"a", "b_T"}, "%RETRY%a_T": {}, "%RETRY%a": {}, "%RETRY%a_gone": {},
	} {
		group, topic, _ := (&inheritance{b: b}).splitRetry(retry)
		require.Equal(t, want, [2]string{group, topic}, retry)
	}
}

// Proves that a slave of Apache's master starts again as the master with the progress of delayed and timed messages that
// it has fetched.
func TestSlaveOfApacheStartsAgain(t *testing.T) {
	dir := t.TempDir()
	slave := startBroker(t, Options{Settings: settings(t, dir, "brokerRole=SLAVE", "brokerId=1")})
	const delivered = 1_700_000_000_000
	apache := timer.State{First: [2]int64{(delivered + 1) << 1, 0}}
	require.NoError(t, slave.takeDocument(timerName, apache.Checkpoint()))
	require.NoError(t, slave.takeDocument(delayOffsetName, []byte(`{"offsetTable":{3:7}}`)))
	require.NoError(t, stopBroker(slave))

	again := startBroker(t, Options{Settings: settings(t, dir, "brokerRole=SLAVE", "brokerId=1")})
	require.Contains(t, string(again.schedule.Text()), `"3": 7`)
	require.NoError(t, stopBroker(again))
	master := startBroker(t, Options{Settings: settings(t, dir)})
	labtest.Eventually(t, eventually, "the progress of timed messages", func() bool {
		return master.timer.State().Apache == delivered
	})
}

// Proves that a slave warns of the state in RocksDB that it cannot copy, and of no other.
func TestSlaveWarnsOfRocksDB(t *testing.T) {
	var log labtest.Text
	b := &Broker{log: slog.New(slog.NewTextHandler(&log, nil))}
	b.warnOfRocksDB("a:1", map[string]string{"configManagerVersion": "v2", "timerRocksDBEnable": "false"})
	require.Empty(t, log.String())
	b.warnOfRocksDB("a:1", map[string]string{"popConsumerKVServiceEnable": "true"})
	require.Contains(t, log.String(), "exportPopRecord")
}

// Proves that the retries of a deleted group are not given to a group whose name begins like it.
func TestOrdinaryRetriesAreNotInherited(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "x")
	b.Groups.Find("a")
	_, err := b.Topics.CreateRetry(t.Context(), "a_T", 1, false, false)
	require.NoError(t, err)
	p.send("%RETRY%a_T", 0, "of another group", propRetryTopic, "T")
	_, err = b.Groups.Delete("a_T")
	require.NoError(t, err)
	p.dispatched()

	require.NoError(t, b.inheritPops(t.Context()))
	require.Nil(t, b.Topics.Get("%RETRY%a"))
	require.Empty(t, b.Offsets.TopicsOf("a"))
}

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/addon/receive"
	"rmq/internal/broker/core/names"
	"rmq/internal/lab/labtest"
)

// Proves that Apache's retry topics of both forms are told from the ordinary retry topic of a group with a similar name.
func TestSplitRetry(t *testing.T) {
	b, p := startSmall(t)
	p.send("b_T", 0, "x")
	p.send("T", 0, "x")
	b.meta.Groups.Find("a")
	b.meta.Groups.Find("a_T")
	b.clients.Offsets.Commit([]byte("a_b"), []byte("%RETRY%a_b_T"), 0, 0)
	for retry, want := range map[string][2]string{
		"%RETRY%a_b_T": {"a_b", "T"}, "%RETRY%a+b_T": {"a", "b_T"}, "%RETRY%a_T": {}, "%RETRY%a": {}, "%RETRY%a_gone": {},
	} {
		group, topic, _ := (&receive.Inheritance{Svc: b.receive}).SplitRetry(retry)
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
	require.NoError(t, slave.tables.TakeDocument(names.TimerName, apache.Checkpoint()))
	require.NoError(t, slave.tables.TakeDocument(names.DelayOffsetName, []byte(`{"offsetTable":{3:7}}`)))
	require.NoError(t, stopBroker(slave))

	again := startBroker(t, Options{Settings: settings(t, dir, "brokerRole=SLAVE", "brokerId=1")})
	require.Contains(t, string(again.delay.Schedule.Text()), `"3": 7`)
	require.NoError(t, stopBroker(again))
	master := startBroker(t, Options{Settings: settings(t, dir)})
	labtest.Eventually(t, eventually, "the progress of timed messages", func() bool {
		return master.delay.Timer.State().Apache == delivered
	})
}

// Proves that the retries of a deleted group are not given to a group whose name begins like it.
func TestOrdinaryRetriesAreNotInherited(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "x")
	b.meta.Groups.Find("a")
	_, err := b.meta.Topics.CreateRetry(t.Context(), "a_T", 1, false, false)
	require.NoError(t, err)
	p.send("%RETRY%a_T", 0, "of another group", names.PropRetryTopic, "T")
	_, err = b.meta.Groups.Delete("a_T")
	require.NoError(t, err)
	p.dispatched()

	require.NoError(t, b.receive.InheritPops(t.Context()))
	require.Nil(t, b.meta.Topics.Get("%RETRY%a"))
	require.Empty(t, b.clients.Offsets.TopicsOf("a"))
}

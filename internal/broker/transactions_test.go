package broker

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/txn"
	"rmq/internal/broker/addon/txn/transaction"
	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// half is a message on its way into a transaction of group PG.
func half(topic, body string, props ...string) *codec.Command {
	return with(sendRequest(topic, 0, body, append([]string{"TRAN_MSG", "true", "PGROUP", "PG"}, props...)...), "f", "4")
}

// ended is the request that ends the transaction of an answer to half.
func ended(tb testing.TB, sent *codec.Command, outcome message.SysFlag) *codec.Command {
	tb.Helper()
	id, err := message.ParseID(sent.GetString("msgId"))
	require.NoError(tb, err)
	return request(codec.RequestEndTransaction, "producerGroup", "PG", "tranStateTableOffset", sent.GetString("queueOffset"),
		"commitLogOffset", strconv.FormatInt(id.Pos, 10), "commitOrRollback", strconv.Itoa(int(outcome)), "msgId", sent.GetString("transactionId"))
}

// answered is the request that answers a check.
func answered(check *codec.Command, outcome message.SysFlag) *codec.Command {
	return request(codec.RequestEndTransaction, "producerGroup", "PG", "tranStateTableOffset", check.GetString("tranStateTableOffset"),
		"commitLogOffset", check.GetString("commitLogOffset"), "commitOrRollback", strconv.Itoa(int(outcome)), "msgId", check.GetString("msgId"),
		"fromTransactionCheck", "true")
}

// Proves that a message in a transaction is seen by consumers when it is committed, once, and never when it is rolled back; and that
// the first outcome counts.
func TestTransaction(t *testing.T) {
	b, p := startSmall(t)
	p.send("T", 0, "before")
	sent := p.call(half("T", "paid", "UNIQ_KEY", "7F01", "TAGS", "A", "KEYS", "k"))
	p.require(sent, protocol.ResponseSuccess)
	require.Equal(t, []string{"0", "0", "7F01"}, []string{sent.GetString("queueId"), sent.GetString("queueOffset"), sent.GetString("transactionId")})
	back := p.call(half("T", "cancelled"))
	p.require(back, protocol.ResponseSuccess)
	p.dispatched()
	require.Equal(t, []string{"before"}, p.pull("G", "T", 0, 0, "*", 0).bodies())
	require.EqualValues(t, 2, b.txn.Transact.Counts()["T"].Half)

	for range 3 {
		p.require(p.call(ended(t, sent, message.FlagCommit)), protocol.ResponseSuccess)
		p.require(p.call(ended(t, back, message.FlagRollback)), protocol.ResponseSuccess)
	}
	require.Contains(t, p.refused(ended(t, sent, message.FlagRollback), protocol.ResponseSystemError), "committed")
	require.Contains(t, p.refused(ended(t, back, message.FlagCommit), protocol.ResponseSystemError), "rolled back")
	p.dispatched()
	got := p.pull("G", "T", 0, 0, "A", 0)
	require.Equal(t, []string{"paid"}, got.bodies())
	id, err := message.ParseID(sent.GetString("msgId"))
	require.NoError(t, err)
	r := got.records[0]
	require.Equal(t, message.FlagCommit, r.SysFlag.Transaction())
	require.Equal(t, id.Pos, r.PreparedTransactionOffset)
	require.Equal(t, "7F01", string(r.Properties.Get(transaction.PropID)))
	counts := b.txn.Transact.Counts()["T"]
	require.Equal(t, []int64{0, 1, 1}, []int64{counts.Half, counts.Committed, counts.RolledBack})

	text := scraped(b)
	at := `{cluster="DefaultCluster",node_id="broker-a",node_type="broker",topic="T"`
	for _, want := range []string{"rocketmq_half_messages" + at + "} 0", "rocketmq_commit_messages_total" + at + "} 1", "rocketmq_rollback_messages_total" + at + "} 1", "rocketmq_finish_message_latency_count" + at + "} 1"} {
		require.Contains(t, text, want)
	}

	// In the form of Apache, as 4.9 reads it too.
	require.Eventually(t, func() bool {
		_, end, _ := b.store.QueueRange(names.TopicTransOp, 0)
		return end == 2
	}, eventually, time.Millisecond)
	require.ElementsMatch(t, []string{"0", "1"}, p.pull("G", names.TopicTransOp, 0, 0, "d", 0).bodies())
}

// Proves that a transaction counts as open whose message has no second copy: the others that end do not hide it.
func TestTransactionsWithoutSlave(t *testing.T) {
	b := startBroker(t, Options{Settings: settings(t, t.TempDir(), "brokerRole=SYNC_MASTER", "haListenPort="+strconv.Itoa(ports(t)))})
	p := connect(t, b)
	first, second := p.call(half("T", "a")), p.call(half("T", "b"))
	p.require(first, protocol.ResponseSlaveNotAvailable)
	require.EqualValues(t, 2, b.txn.Transact.Counts()["T"].Half)
	p.call(ended(t, first, message.FlagRollback))
	require.EqualValues(t, 1, b.txn.Transact.Counts()["T"].Half)
	p.call(ended(t, second, message.FlagRollback))
	require.Zero(t, b.txn.Transact.Counts()["T"].Half)
}

// slowIndex is a store that never tells what earlier masters left.
type slowIndex struct{ transaction.Store }

func (slowIndex) WaitDispatchedPos(ctx context.Context, _ int64) error {
	<-ctx.Done()
	return ctx.Err()
}

// A producer whose outcome was not taken in time is told so, and never that it is stored.
func TestTransactionBusy(t *testing.T) {
	b, p := startSmall(t)
	end := ended(t, p.call(half("T", "x")), message.FlagCommit)
	p.ask(configUpdate("syncFlushTimeout=50\nslaveTimeout=50"), nil)
	b.txn.Transact.SetMaster(false)
	b.txn.Transact = transaction.New(transaction.Options{Store: slowIndex{b.store.Backend}, Broker: txn.Host{Service: b.txn}})
	b.txn.Transact.SetMaster(true)
	defer b.txn.Transact.SetMaster(false) // the term stops only the service that it began with
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() { p.refused(end.Clone(), protocol.ResponseSystemBusy) })
	}
	all.Wait()
}

// Proves that what cannot be a transaction is refused with the reason, and that each wrong outcome gets an answer.
func TestTransactionRefused(t *testing.T) {
	_, p := startSmall(t)
	sent := p.call(half("T", "x"))
	p.require(sent, protocol.ResponseSuccess)
	for _, c := range []struct {
		req  *codec.Command
		code protocol.ResponseCode
		says string
	}{
		{half("T", "x", "DELAY", "3"), protocol.ResponseMessageIllegal, "delay"},
		{half("T", "x", "TIMER_DELAY_MS", "5"), protocol.ResponseMessageIllegal, "delay"},
		{sendRequest("T", 0, "x", "TRAN_MSG", "true"), protocol.ResponseMessageIllegal, "PGROUP"},
		{half("T", "x", "long", strings.Repeat("x", message.MaxPropertiesBytes-300)), protocol.ResponseMessageIllegal, "properties"},
		{with(half("T", "x"), "m", "true"), protocol.ResponseMessageIllegal, "batch"},
		{with(ended(t, sent, message.FlagCommit), "producerGroup", "other"), protocol.ResponseSystemError, "group"},
		{with(ended(t, sent, message.FlagCommit), "tranStateTableOffset", "7"), protocol.ResponseSystemError, "offset"},
		{with(ended(t, sent, message.FlagCommit), "commitLogOffset", "99999"), protocol.ResponseSystemError, "prepared transaction message"},
		{with(ended(t, sent, message.FlagCommit), "commitLogOffset", "-1"), protocol.ResponseSystemError, "prepared transaction message"},
		{request(codec.RequestResumeCheckHalfMessage, "msgId", "x"), protocol.ResponseSystemError, "message id"},
		{request(codec.RequestResumeCheckHalfMessage, "msgId", p.send("T", 0, "plain").GetString("msgId")), protocol.ResponseSystemError, "of topic T"},
	} {
		require.Contains(t, p.refused(c.req, c.code), c.says)
	}
	p.require(p.call(ended(t, sent, message.FlagCommit)), protocol.ResponseSuccess)

	off := request(codec.RequestUpdateBrokerConfig)
	off.Body = []byte("rejectTransactionMessage=true\n")
	p.require(p.call(off), protocol.ResponseSuccess)
	require.Contains(t, p.refused(half("T", "x"), protocol.ResponseNoPermission), "forbidden")
}

// Proves that a producer of the group is asked for an outcome that it has not told, as often as is configured; that the message then
// lies in a topic of its own; and that it is checked again on demand, after a restart too.
func TestTransactionCheck(t *testing.T) {
	dir := t.TempDir()
	quick := []string{"transactionTimeOut=50", "transactionCheckInterval=20", "transactionCheckMax=2"}
	b := startBroker(t, Options{Settings: settings(t, dir, quick...)})
	side := &consumerSide{}
	p := dial(t, b, b.env.Conf().ListenPort, side)
	p.beat("c1", "")
	sent := p.call(half("T", "who knows", "UNIQ_KEY", "7F01"))
	p.require(sent, protocol.ResponseSuccess)
	require.Eventually(t, func() bool { _, high, _ := b.store.QueueRange(names.TopicTransMaxTime, 0); return high == 1 }, eventually, time.Millisecond)
	require.Eventually(t, func() bool { return len(side.of(codec.RequestCheckTransactionState)) >= 2 }, eventually, time.Millisecond)
	checks := side.of(codec.RequestCheckTransactionState)
	require.Len(t, checks, 2)
	for i, check := range checks {
		r := parseRecords(t, check.Body)[0]
		require.Equal(t, []string{"T", "who knows", strconv.Itoa(i + 1), "PG", "7F01"},
			[]string{string(r.Topic), string(r.Body), string(r.Properties.Get(transaction.PropCheckTimes)), string(r.Properties.Get("PGROUP")), check.GetString("transactionId")})
	}
	require.Contains(t, p.refused(ended(t, sent, message.FlagCommit), protocol.ResponseSystemError), "given up")
	given := p.pull("G", names.TopicTransMaxTime, 0, 0, "*", 0).records[0]
	require.NoError(t, stopBroker(b))

	b = startBroker(t, Options{Settings: settings(t, dir, append(quick, "transactionCheckMax=1000")...)}) // it is not given up before the answer
	side = &consumerSide{}
	p = dial(t, b, b.env.Conf().ListenPort, side)
	p.beat("c1", "")
	p.require(p.call(request(codec.RequestResumeCheckHalfMessage, "msgId", given.ID().String())), protocol.ResponseSuccess)
	require.Eventually(t, func() bool { return len(side.of(codec.RequestCheckTransactionState)) > 0 }, eventually, time.Millisecond)
	check := side.of(codec.RequestCheckTransactionState)[0]
	p.require(p.call(answered(check, message.FlagCommit)), protocol.ResponseSuccess)
	p.dispatched()
	require.Equal(t, []string{"who knows"}, p.pull("G", "T", 0, 0, "*", 0).bodies())
	require.Contains(t, p.refused(request(codec.RequestResumeCheckHalfMessage, "msgId", given.ID().String()), protocol.ResponseSystemError), "ended")
}

// Proves that by default a transaction outlasts any number of intervals without a producer, is not written again meanwhile, and
// then gets all its checks; and that a written transactionCheckMax counts the intervals.
func TestUnaskedChecks(t *testing.T) {
	t.Parallel()
	start := func(keys ...string) (*Broker, func(topic string) int64) {
		b, p := startSmall(t, append(keys, "transactionTimeOut=1", "transactionCheckInterval=5")...)
		p.require(p.call(half("T", "paid")), protocol.ResponseSuccess)
		return b, func(topic string) int64 {
			_, high, _ := b.store.QueueRange(topic, 0)
			return high
		}
	}
	b, end := start()
	_, patient := start("transactionCheckMax=2", "transactionCountUnaskedEnable=false")
	_, written := start("transactionCheckMax=40")
	until(t, "the written limit is reached", func() bool { return written(names.TopicTransMaxTime) == 1 })
	require.Zero(t, end(names.TopicTransMaxTime)+patient(names.TopicTransMaxTime))
	require.EqualValues(t, 1, end(names.TopicTransHalf))

	side := &consumerSide{}
	dial(t, b, b.env.Conf().ListenPort, side).beat("c1", "")
	until(t, "it is given up", func() bool { return end(names.TopicTransMaxTime) == 1 })
	until(t, "all checks have come", func() bool { return len(side.of(codec.RequestCheckTransactionState)) == 15 })
}

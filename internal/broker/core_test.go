package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// Proves that a broker without any add-on passes the tests of sends, pulls and offsets. startBroker leaves the add-ons out
// below this test.
func TestCoreAlone(t *testing.T) {
	t.Run("has no add-on", func(t *testing.T) {
		b, p := startSmall(t)
		require.Zero(t, b.addOns)
		for _, code := range []codec.RequestCode{
			codec.RequestPopMessage, codec.RequestEndTransaction, codec.RequestRecallMessage,
		} {
			p.require(p.call(codec.NewRequest(code)), protocol.ResponseRequestCodeNotSupported)
		}
		for name, value := range map[string]string{"TRAN_MSG": "true", "DELAY": "1", "TIMER_DELAY_SEC": "5"} {
			p.require(p.call(sendRequest("T", 0, "x", name, value)), protocol.ResponseMessageIllegal)
		}
	})
	for name, test := range map[string]func(*testing.T){
		"SendChecks":                    TestSendChecks,
		"AutoCreate":                    TestAutoCreate,
		"Oneway":                        TestOneway,
		"DiskFull":                      TestDiskFull,
		"SlowDisk":                      TestSlowDisk,
		"Poison":                        TestPoison,
		"Restart":                       TestRestart,
		"PullStatus":                    TestPullStatus,
		"PullChecks":                    TestPullChecks,
		"LongPollWakes":                 TestLongPollWakes,
		"PullSQL":                       TestPullSQL,
		"LongPollEnds":                  TestLongPollEnds,
		"LongPollAbandoned":             TestLongPollAbandoned,
		"CommitOnPull":                  TestCommitOnPull,
		"PullFromFile":                  TestPullFromFile,
		"Gather":                        TestGather,
		"Tail":                          TestTail,
		"SlowConsumer":                  TestSlowConsumer,
		"EmptyPropertyIsNone":           TestEmptyPropertyIsNone,
		"LargeBatches":                  TestLargeBatches,
		"BatchBeyondMemory":             TestBatchBeyondMemory,
		"BatchHeaderStaysOutOfMessages": TestBatchHeaderStaysOutOfMessages,
		"LargeBatchesAmongSmallOnes":    TestLargeBatchesAmongSmallOnes,
		"BatchOfPriorities":             TestBatchOfPriorities,
		"BurstToNewTopic":               TestBurstToNewTopic,
		"QueryOffset":                   TestQueryOffset,
		"QueueOffsets":                  TestQueueOffsets,
		"ResetOffset":                   TestResetOffset,
	} {
		t.Run(name, test)
	}
}

package failover

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/client"
	"rmq/remoting/protocol"
)

// Proves that what a client leaves unknown is told from what has failed: an answer that did not come, and each status of a
// message that is stored with less than was promised.
func TestUnknownOutcomes(t *testing.T) {
	status := func(code protocol.ResponseCode) error {
		return &client.UnknownOutcomeError{Op: "send", Err: &protocol.RemoteError{Code: code}}
	}
	for _, err := range []error{
		&client.UnknownOutcomeError{Op: "send", Err: context.DeadlineExceeded},
		status(protocol.ResponseFlushDiskTimeout),
		errors.Join(context.Canceled, status(protocol.ResponseSlaveNotAvailable)),
		javaError("SLAVE_NOT_AVAILABLE"),
		javaError("FLUSH_SLAVE_TIMEOUT"),
	} {
		require.True(t, unknownOutcome(err), err)
	}
	for _, err := range []error{errors.New("no such topic"), javaError("MQBrokerException")} {
		require.False(t, unknownOutcome(err), err)
	}
}

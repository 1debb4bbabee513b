package reject

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// Every error of the store has an answer, and one that is not known is a SYSTEM_ERROR.
func TestStoreCodes(t *testing.T) {
	for _, c := range []struct {
		err  error
		code protocol.ResponseCode
		says string
	}{
		{engine.ErrBusy, protocol.ResponseSystemBusy, "busy"},
		{&engine.DiskLevelError{Percent: 91, Limit: 90, Path: "/d", Need: 10, Have: 9}, protocol.ResponseServiceNotAvailable, "the disk of /d is 91 % full, appends are rejected above 90 %: need 10 free bytes, have 9"},
		{&engine.SpaceError{Path: "/d", Need: 7, Have: 3, Err: syscall.ENOSPC}, protocol.ResponseServiceNotAvailable, "no space for /d: need 7 bytes, have 3"},
		{&engine.FileError{Op: "write", Path: "/d", Err: syscall.ENOSPC}, protocol.ResponseServiceNotAvailable, "write /d"},
		{engine.ErrPoisoned, protocol.ResponseServiceNotAvailable, "poisoned"},
		{engine.ErrClosed, protocol.ResponseServiceNotAvailable, "shutting down"},
		{engine.ErrIndeterminate, protocol.ResponseFlushDiskTimeout, "unknown"},
		{&engine.TooLargeError{Size: 2, Limit: 1}, protocol.ResponseMessageIllegal, "limit of 1"},
		{&message.LimitError{Part: "topic"}, protocol.ResponseMessageIllegal, "topic"},
		{&message.BatchError{What: "empty"}, protocol.ResponseMessageIllegal, "empty"},
		{engine.ErrUnsupported, protocol.ResponseMessageIllegal, "not supported"},
		{message.ErrHost, protocol.ResponseMessageIllegal, "host"},
		{message.ErrShort, protocol.ResponseMessageIllegal, "truncated"},
		{message.ErrLength, protocol.ResponseMessageIllegal, "lengths"},
		{message.ErrBadMagic, protocol.ResponseMessageIllegal, "magic"},
		{engine.ErrNotFound, protocol.ResponseSystemError, "not found"},
		{engine.ErrOffsetTooSmall, protocol.ResponseSystemError, "before the log"},
		{engine.ErrOffsetTooLarge, protocol.ResponseSystemError, "after the end of the log"},
	} {
		code, remark, known := StoreCode(fmt.Errorf("around: %w", c.err))
		require.True(t, known, "%v", c.err)
		require.Equal(t, c.code, code, "%v", c.err)
		require.Contains(t, remark, c.says)
	}
	code, _, known := StoreCode(errors.New("new"))
	require.False(t, known)
	require.Equal(t, protocol.ResponseSystemError, code)
}

// Proves that a record which needs a second copy is no success, and yet is not appended again.
func TestUnconfirmedIsNotStored(t *testing.T) {
	err := errors.Join(replication.ErrReplicaTimeout, replication.ErrUnconfirmed)
	require.Error(t, UnlessStored(err))
	require.True(t, InLog(err))
	require.Equal(t, protocol.ResponseServiceNotAvailable, Of(err).Code)
	require.NoError(t, UnlessStored(replication.ErrReplicaTimeout))
}

package host

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Proves that a thread returns to the runtime with the timer slack that it had.
func TestExactThread(t *testing.T) {
	slack := func() int {
		ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		require.NoError(t, err)
		return ns
	}
	runtime.LockOSThread() // never unlocked: the thread ends with its timer slack
	require.NoError(t, unix.Prctl(unix.PR_SET_TIMERSLACK, 70_000, 0, 0, 0))

	release := ExactThread()
	require.Equal(t, 1, slack())
	release()
	require.Equal(t, 70_000, slack())
}

package daemon

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestRelaxTimers(t *testing.T) {
	set := func(slack time.Duration) syscall.Errno {
		_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0)
		return errno
	}
	if set(defaultSlack) == syscall.ENOTSUP {
		t.Skip("needs CGO_ENABLED=0")
	}
	defer set(defaultSlack)

	// A thread that exists already, as the monitor thread does.
	ask, slack := make(chan struct{}), make(chan int)
	defer close(ask)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		for range ask {
			n, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
			slack <- n
		}
	}()
	other := func() time.Duration {
		ask <- struct{}{}
		return time.Duration(<-slack)
	}

	require.Equal(t, defaultSlack, other())
	RelaxTimers(true)
	require.Equal(t, syncingSlack, other())
	require.Zero(t, set(defaultSlack))
	RelaxTimers(false)
	require.Equal(t, timerSlack, other())

	require.Zero(t, set(10*time.Microsecond))
	RelaxTimers(false)
	require.Equal(t, 10*time.Microsecond, other(), "the operator's choice")
}

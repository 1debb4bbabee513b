//go:build !linux

package host

import (
	"runtime"
	"time"
)

// ExactThread locks the caller to its thread until release. Only Linux has a timer slack.
func ExactThread() (release func()) {
	runtime.LockOSThread()
	return runtime.UnlockOSThread
}

// Nanosleep is [time.Sleep].
func Nanosleep(d time.Duration) { time.Sleep(d) }

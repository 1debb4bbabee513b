package run

import (
	"context"
	"fmt"
	"time"

	"rmq/internal/base/host"
)

// ListenError names the setting to change when a process cannot listen at an address.
type ListenError struct {
	Err        error
	Host, Port string // names of the settings that give the address, such as bindAddress and listenPort
}

func (e *ListenError) Error() string {
	switch {
	case host.IsAddrInUse(e.Err):
		return fmt.Sprintf("%v: end the process that uses this port, or set another one in %s", e.Err, e.Port)
	case host.IsPortForbidden(e.Err):
		return fmt.Sprintf("%v: ports below 1024 are for root: set a higher one in %s", e.Err, e.Port)
	default:
		return fmt.Sprintf("%v: set an address of this host in %s", e.Err, e.Host)
	}
}

// Unwrap returns the cause.
func (e *ListenError) Unwrap() error { return e.Err }

// AfterKill calls f, and calls it again for up to two seconds while taken(err) reports that another process has a
// port or a lock that f needs. A process that was just killed keeps them for some milliseconds.
func AfterKill(ctx context.Context, taken func(error) bool, f func() error) error {
	const (
		patience = 2 * time.Second
		pause    = 20 * time.Millisecond
	)
	for end := time.Now().Add(patience); ; {
		err := f()
		if err == nil || !taken(err) || time.Now().After(end) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}

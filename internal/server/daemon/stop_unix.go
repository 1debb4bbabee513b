//go:build unix

package daemon

import (
	"context"
	"os/signal"
	"syscall"
)

// UntilStop returns a context that ends when the process is asked to stop: by SIGTERM or SIGINT. After the returned
// function was called, a signal ends the process at once.
func UntilStop() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
}

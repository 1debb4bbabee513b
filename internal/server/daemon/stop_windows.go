package daemon

import (
	"context"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/windows"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
)

// UntilStop returns a context that ends when the process is asked to stop: by Ctrl-C, the end of its console, or
// mqshutdown. After the returned function was called, Ctrl-C ends the process at once.
func UntilStop() (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	event, err := host.StopEvent()
	if err != nil {
		return ctx, stop // mqshutdown reports that it finds no event
	}
	waiter := run.New(context.Background(), "stop")
	waiter.Go("event", func(context.Context) error {
		_, err := windows.WaitForSingleObject(event, windows.INFINITE)
		stop()
		return err
	})
	return ctx, sync.OnceFunc(func() {
		// The process is ending, and has no use for these errors.
		_ = windows.SetEvent(event)
		_ = waiter.Wait()
		_ = windows.CloseHandle(event)
	})
}

//go:build !unix

package background

import "runtime"

// awaitPoll only lets runnable goroutines go first: the poller of this system does not watch pipes.
func awaitPoll() { runtime.Gosched() }

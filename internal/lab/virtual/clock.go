//go:build clientsim || explore || sweep

package virtual

import (
	"slices"
	_ "unsafe" // for go:linkname
)

// Time stands still in testing/synctest while a goroutine waits for a mutex, as another one may wait for time to pass while it holds it:
// brokers hold some over their I/O. Here such a wait counts like any other. Both tables are of the runtime, in the order of its reasons
// to wait; the linker allows this with -checklinkname=0.

//go:linkname idle runtime.isIdleInSynctest
var idle [32]bool

//go:linkname reasons runtime.waitReasonStrings
var reasons [32]string

func init() {
	for _, name := range []string{"sync.Mutex.Lock", "sync.RWMutex.RLock", "sync.RWMutex.Lock"} {
		i := slices.Index(reasons[:], name)
		if i < 0 {
			panic("virtual: this runtime has another name for " + name)
		}
		idle[i] = true
	}
}

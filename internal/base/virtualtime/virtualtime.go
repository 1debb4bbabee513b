// Package virtualtime runs tests of a store on a virtual clock. A random power cut can leave a log of zeros,
// for which the next start waits more than a minute. No other test may run in parallel.
package virtualtime

import (
	"runtime"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"
)

// Test runs f in a synctest bubble.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	emptyPools()
	defer emptyPools()
	synctest.Test(t, f)
}

// Check is [rapid.Check] with each case in a synctest bubble.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	defer emptyPools()
	rapid.Check(t, func(t *rapid.T) {
		emptyPools()
		rapid.SyncTest(t, property)
	})
}

// emptyPools drops pooled channels, which must not cross the border of a bubble. That takes two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

//go:build !race

package labtest

// Race is set under the race detector.
const Race = false

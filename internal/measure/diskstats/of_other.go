//go:build !linux

package diskstats

// Of returns no device: only Linux has the counters.
func Of(string) Device { return Device{} }

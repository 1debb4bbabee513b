//go:build race

package raftlog

// The race detector makes the groups bound by CPU. More of them at once would only miss their heartbeats.
func init() { parallel = 4 }

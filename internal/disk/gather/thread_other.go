//go:build !linux || plain

package gather

func yieldThread() {}

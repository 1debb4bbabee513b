//go:build !invariants

package commitlog

func assertOrder(...int64) {}

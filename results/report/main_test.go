package report

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(1000) // each histogram leaves a megabyte of garbage, on a heap of a few
	m.Run()
}

package results

import (
	"runtime/debug"
	"testing"

	"rmq/internal/lab/labtest"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	debug.SetGCPercent(1000) // each histogram leaves a megabyte of garbage, on a heap of a few
	m.Run()
}

package proxy

import (
	"testing"

	"rmq/internal/lab/labtest"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	m.Run()
}

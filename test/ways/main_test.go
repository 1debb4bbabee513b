package ways

import (
	"testing"

	"rmq/internal/lab/labtest"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	m.Run()
}

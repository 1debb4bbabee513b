package client

import (
	"testing"

	"go.uber.org/goleak"

	"rmq/internal/lab/labtest"
)

func TestMain(m *testing.M) {
	labtest.InMemory()
	goleak.VerifyTestMain(m)
}

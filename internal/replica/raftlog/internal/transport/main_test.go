package transport

import (
	"testing"
	"time"

	"go.uber.org/goleak"
)

const patience = time.Minute // of a test, on a machine that does other things too

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

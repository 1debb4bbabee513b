package client

import (
	"testing"

	"go.uber.org/goleak"

	_ "rmq/internal/lab/labtest" // the disk may be nearly full
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

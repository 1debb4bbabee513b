package storage

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	_ "rmq/internal/lab/labtest" // the disk may be nearly full
	"rmq/internal/replica/raftlog/internal/raftlogtest"
)

const moment = 300 * time.Millisecond // long enough for what must not happen

var record = raftlogtest.Record

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

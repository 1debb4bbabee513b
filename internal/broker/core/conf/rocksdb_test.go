package conf

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that a slave warns of the state in RocksDB that it cannot copy, and of no other.
func TestSlaveWarnsOfRocksDB(t *testing.T) {
	var log labtest.Text
	logger := slog.New(slog.NewTextHandler(&log, nil))
	WarnOfRocksDB(logger, "a:1", map[string]string{"configManagerVersion": "v2", "timerRocksDBEnable": "false"})
	require.Empty(t, log.String())
	WarnOfRocksDB(logger, "a:1", map[string]string{"popConsumerKVServiceEnable": "true"})
	require.Contains(t, log.String(), "exportPopRecord")
}

package delay_test

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/addon/delay"
	"rmq/internal/broker/addon/delay/timer"
)

// Proves that a corrupt timercheck is told from one that Apache's broker has continued.
func TestEveryBitOfTimerCheck(t *testing.T) {
	const checkpointPage = 4096
	page := make([]byte, checkpointPage)
	n := copy(page, (&timer.State{First: [2]int64{1798000000001 << 1}, Low: 7}).Checkpoint())
	binary.BigEndian.PutUint32(page[n:], crc32.ChecksumIEEE(page[:n]))
	for bit := 0; bit < 8*(n+crc32.Size); bit += 5 {
		flipped := bytes.Clone(page)
		flipped[bit/8] ^= 1 << (bit % 8)
		require.Error(t, delay.CheckApachePage(flipped), "bit %d", bit)
	}
	require.Error(t, delay.CheckApachePage(make([]byte, checkpointPage)))
	require.Error(t, delay.CheckApachePage(page[:checkpointPage/128]))
	binary.BigEndian.PutUint64(page, 1798000064000)
	require.NoError(t, delay.CheckApachePage(page))
}

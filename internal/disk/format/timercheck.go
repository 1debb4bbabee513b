package format

import (
	"encoding/binary"
	"errors"
)

// TimerCheckBytes is the size of config/timercheck, in which Apache's broker keeps the progress of its timer wheel
// (org.apache.rocketmq.store.timer.TimerCheckpoint).
const TimerCheckBytes = 56

// ParseTimerCheck returns the second that the wheel would deliver next, in milliseconds, and the offset up to which it has
// read the timer topic.
func ParseTimerCheck(b []byte) (next, read int64, err error) {
	if len(b) < TimerCheckBytes {
		return 0, 0, errors.New("a timer checkpoint has 56 bytes")
	}
	return int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[16:])), nil
}

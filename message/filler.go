package message

import (
	"fmt"
	"net/netip"
)

// TopicLost is the topic of fillers. It has no queue.
const TopicLost = "rmq_sys_lost"

// fillerFlag is the user flag of a filler, "LOST".
const fillerFlag = 0x4C4F5354

// maxFillerBytes bounds one filler, well below the largest record that any broker accepts by default.
const maxFillerBytes = 64 << 10

// MinFillerBytes is the length of the shortest filler, and of the shortest record that has a topic.
const MinFillerBytes = MinRecordBytes + 1

// PutFillers overwrites b, which is at pos in a log, with fillers of the given store time.
//
// A filler takes the place of records that were lost to corruption, so that all later records keep their positions. It
// is a rolled-back transaction record: neither rmq nor Apache puts it into a queue or the index. Equal arguments give
// equal bytes. b must have at least [MinFillerBytes].
func PutFillers(b []byte, pos, storeMillis int64) error {
	for len(b) > 0 {
		n := len(b)
		if n >= maxFillerBytes+MinFillerBytes {
			n = maxFillerBytes
		}
		if err := putFiller(b[:n], pos, storeMillis); err != nil {
			return err
		}
		b = b[n:]
		pos += int64(n)
	}
	return nil
}

// putFiller overwrites b with one filler.
func putFiller(b []byte, pos, storeMillis int64) error {
	if len(b) < MinFillerBytes {
		return fmt.Errorf("%d bytes at %d are too few for a filler: %w", len(b), pos, ErrLength)
	}
	nowhere := netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	m := Message{
		Topic:     TopicLost,
		Flag:      fillerFlag,
		SysFlag:   FlagRollback,
		BornHost:  nowhere,
		StoreHost: nowhere,
	}
	room := len(b) - MinRecordBytes
	m.Topic = m.Topic[:min(len(m.Topic), room)]
	room -= len(m.Topic)
	if room >= crcSlotBytes {
		m.CRCSlot = true
		room -= crcSlotBytes
	}
	m.Body = make([]byte, room)
	if _, err := AppendRecord(b[:0:len(b)], &m); err != nil {
		return err
	}
	StampRecord(b, 0, pos, storeMillis)
	return nil
}

// IsFiller reports whether r was written by [PutFillers].
func (r *Record) IsFiller() bool {
	return r.Flag == fillerFlag && r.SysFlag == FlagRollback && r.BornTimestamp == 0 &&
		Host(r.BornHost).Port() == 0
}

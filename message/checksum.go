package message

import (
	"encoding/binary"
	"fmt"
	"math"

	"rmq/internal/base/ieee"
)

// emptySlot is the checksum property before [StampRecord] fills in its digits.
const emptySlot = PropCRC + "\x01" + "0000000000" + "\x02"

// renewCRC writes the checksum over the whole of rec, if it has a slot for one.
func renewCRC(rec []byte) {
	slot := crcSlot(rec)
	if slot == nil {
		return
	}
	crc, ok := combinedCRC(rec, slot)
	if !ok {
		crc = recordCRC(rec)
	}
	putCRC(slot, crc)
}

// recordCRC returns the checksum over a whole record, except for the property at its end that stores the checksum.
func recordCRC(rec []byte) uint32 {
	return ieee.Checksum(rec[:len(rec)-crcSlotBytes]) & math.MaxInt32
}

// crcSlot returns the ten digits of the checksum property at the end of a record, or nil if it has none.
func crcSlot(rec []byte) []byte {
	if len(rec) < MinRecordBytes+crcSlotBytes || rec[len(rec)-1] != valueEnd {
		return nil
	}
	slot := rec[len(rec)-crcSlotBytes:]
	if slot[len(PropCRC)] != nameEnd || string(slot[:len(PropCRC)]) != PropCRC {
		return nil
	}

	// A topic may end in the same bytes, so check that the properties reach that far back.
	at := bodyAt(rec)
	if at+4 > len(rec) {
		return nil
	}
	n := int(int32(binary.BigEndian.Uint32(rec[at:])))
	at += 4
	if n < 0 || n > len(rec)-at {
		return nil
	}
	n, at, err := topicAt(rec, at+n)
	if err != nil || at+n+2 > len(rec)-crcSlotBytes {
		return nil
	}
	return slot[len(PropCRC)+1 : crcSlotBytes-1]
}

// putCRC writes decimal digits, the least significant one first.
func putCRC(slot []byte, crc uint32) {
	// By pairs of digits, whose divisions mostly do not wait for each other.
	_ = slot[9]
	low, high := crc%10_000, crc/10_000
	mid, top := high%10_000, high/10_000
	le := binary.LittleEndian
	le.PutUint16(slot, digitPairs[low%100])
	le.PutUint16(slot[2:], digitPairs[low/100])
	le.PutUint16(slot[4:], digitPairs[mid%100])
	le.PutUint16(slot[6:], digitPairs[mid/100])
	le.PutUint16(slot[8:], digitPairs[top])
}

// digitPairs has the two digits of each number below 100, the ones in the low byte.
var digitPairs = func() (pairs [100]uint16) {
	for n := range pairs {
		pairs[n] = uint16('0'+n%10) | uint16('0'+n/10)<<8
	}
	return pairs
}()

// HasChecksum reports whether r ends with a checksum over the whole record.
func (r *Record) HasChecksum() bool {
	return len(r.Properties.WithoutChecksum()) < len(r.Properties)
}

// WithoutChecksum returns p without the checksum of its record.
func (p Properties) WithoutChecksum() Properties {
	n := len(p) - crcSlotBytes
	if n < 0 || p[len(p)-1] != valueEnd || string(p[n:n+len(PropCRC)+1]) != emptySlot[:len(PropCRC)+1] {
		return p
	}
	return p[:n:n]
}

// CheckCRC verifies the checksum of the body, and the one over the whole record if it has one.
func (r *Record) CheckCRC() error {
	if have := BodyCRC(r.Body); have != r.BodyCRC {
		return fmt.Errorf("%w: body has %#x, record says %#x", ErrCRC, have, r.BodyCRC)
	}
	if len(r.Properties) < crcSlotBytes || len(r.raw) < crcSlotBytes {
		return nil
	}
	slot := r.raw[len(r.raw)-crcSlotBytes:]
	// Corruption of the property's name must not turn the checksum into an ordinary property.
	if differing(slot[:len(PropCRC)], emptySlot) > maxSlotTypos {
		return nil
	}

	want := [crcSlotBytes]byte([]byte(emptySlot))
	digits := want[len(PropCRC)+1 : crcSlotBytes-1]
	putCRC(digits, recordCRC(r.raw))
	wrong := differing(slot, string(want[:]))
	if wrong == 0 || wrong > maxSlotTypos && !r.HasChecksum() {
		return nil
	}
	return fmt.Errorf("%w: properties say %s, the record has %s",
		ErrCRC, slot[len(PropCRC)+1:crcSlotBytes-1], string(digits))
}

// CheckOneCRC is [Record.CheckCRC] that reads a sound record only once: the checksum over the whole covers the body too.
func (r *Record) CheckOneCRC() error {
	if crcSlot(r.raw) != nil && hasRightCRC(r.raw) {
		return nil
	}
	return r.CheckCRC()
}

// hasRightCRC reports whether the slot at the end of rec has the checksum over the whole.
func hasRightCRC(rec []byte) bool {
	var digits [crcEndBytes - 1]byte
	putCRC(digits[:], recordCRC(rec))
	return digits == [crcEndBytes - 1]byte(rec[len(rec)-crcEndBytes:])
}

// maxSlotTypos is the number of bytes in which the end of a record may differ from the right checksum property, and
// still counts as that property.
const maxSlotTypos = 2

// differing counts the bytes of b that differ from those at the start of s.
func differing(b []byte, s string) (n int) {
	if string(b) == s[:len(b)] {
		return 0
	}
	for i := range b {
		if b[i] != s[i] {
			n++
		}
	}
	return n
}

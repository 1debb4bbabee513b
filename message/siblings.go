package message

import (
	"encoding/binary"
)

// KeyEndBytes is the length of the part in which the unique keys of siblings differ. Clients put a counter there.
const KeyEndBytes = 8

// keyPattern recognises bytes that differ from a model only in the end of its unique key.
type keyPattern struct{ before, after []byte }

// learn makes model the one to compare with. uniq is its unique key, as a subslice of it. It reports false for a short key.
func (k *keyPattern) learn(model, uniq []byte) bool {
	end := cap(model) - cap(uniq) + len(uniq)
	if len(uniq) < KeyEndBytes || end > len(model) {
		*k = keyPattern{}
		return false
	}
	k.before, k.after = model[:end-KeyEndBytes], model[end:]
	return true
}

func (k *keyPattern) matches(b []byte) bool {
	at := len(k.before)
	return at > 0 && len(b) == at+KeyEndBytes+len(k.after) && printable(b[at:]) &&
		string(b[:at]) == string(k.before) && string(b[at+KeyEndBytes:]) == string(k.after)
}

// printable reports whether the first eight bytes of b are ASCII from the space on, and so end no name or value.
func printable(b []byte) bool {
	const each = 0x0101010101010101
	w := binary.LittleEndian.Uint64(b)
	return w&(0x80*each)|(w|w>>1)&(0x20*each) == 0x20*each
}

// Siblings steps over the records of a batch without parsing each. A sibling follows its model in the log and in the queue,
// and differs from it only in its body, its checksums and the end of its unique key. The zero value is ready.
type Siblings struct {
	model       []byte
	head, tail  int        // bytes before and after a body
	pattern     keyPattern // of the tail, without crcEndBytes
	offset, pos int64      // of the next sibling
	found       int        // siblings of this model
	rest        int        // calls of Begin that are left to fail at once
}

const (
	// crcEndBytes is the size of the digits of a record's checksum, and of the byte after them.
	crcEndBytes = 11
	// After fewer than fewSiblings the search has cost more than it saved, and pauses for siblingPause records.
	fewSiblings  = 4
	siblingPause = 32
)

// Begin makes r the model if the bytes after it are likely to be a sibling. Those of r must stay valid while Next is used.
func (s *Siblings) Begin(r *Record, after []byte) bool {
	head := bodyAt(r.raw) + 4
	if len(after) < head || r.SysFlag.InnerBatch() || !sameBatch(after, r.raw, head) {
		return false
	}
	if s.rest > 0 {
		s.rest--
		return false
	}

	tail := r.raw[head+len(r.Body):]
	uniq, _, _ := r.Properties.Scan()
	if !r.HasChecksum() || !plainEnd(tail) || !s.pattern.learn(tail[:len(tail)-crcEndBytes], uniq) {
		s.Pause()
		return false
	}
	s.model, s.head, s.tail = r.raw, head, len(tail)
	s.offset, s.pos = r.QueueOffset+1, r.PhysicalOffset+int64(r.Size)
	s.found = 0
	return true
}

// sameBatch reports whether two records with head bytes before their bodies agree in all that a batch has once, and in the flag.
func sameBatch(a, b []byte, head int) bool {
	le := binary.LittleEndian
	return le.Uint64(a[offQueueID:]) == le.Uint64(b[offQueueID:]) &&
		le.Uint32(a[offMagic:]) == le.Uint32(b[offMagic:]) &&
		string(a[offSysFlag:head-4]) == string(b[offSysFlag:head-4])
}

// Next returns the record at the start of b if it is the next sibling, else nil. It verifies no checksum.
func (s *Siblings) Next(b []byte) Sibling {
	be := binary.BigEndian
	if len(b) >= s.head {
		size := int64(int32(be.Uint32(b)))
		if size <= int64(len(b)) && size == int64(s.head+s.tail)+int64(be.Uint32(b[s.head-4:])) &&
			int64(be.Uint64(b[offQueue:])) == s.offset && int64(be.Uint64(b[offPhysical:])) == s.pos &&
			sameBatch(b, s.model, s.head) {
			if plainEnd(b[:size]) && s.pattern.matches(b[int(size)-s.tail:size-crcEndBytes]) {
				s.offset++
				s.pos += size
				s.found++
				return b[:size:size]
			}
		}
	}
	if s.found < fewSiblings {
		s.Pause()
	}
	return nil
}

// Pause makes the next few calls of Begin fail, for a caller that has no use for the siblings of such records.
func (s *Siblings) Pause() { s.rest = siblingPause }

// plainEnd reports whether the place of the digits of a checksum, at the end of b, holds one value.
func plainEnd(b []byte) bool {
	end := b[len(b)-crcEndBytes:]
	return printable(end) && printable(end[2:]) && end[crcEndBytes-1] == valueEnd
}

// KeyEnd returns the end of the unique key of a sibling.
func (s *Siblings) KeyEnd(r Sibling) []byte {
	return r[len(r)-s.tail+len(s.pattern.before):][:KeyEndBytes]
}

// Sibling is a record that [Siblings.Next] has recognised.
type Sibling []byte

// Sound reports whether the checksum over the whole record is right.
func (r Sibling) Sound() bool { return hasRightCRC(r) }

// Parts returns the body of r, and its properties without the checksum. model is the one that r was compared with, or
// another sibling of it.
func (r Sibling) Parts(model *Record) (body []byte, props Properties) {
	head := bodyAt(model.raw) + 4
	tail := int(model.Size) - head - len(model.Body)
	end := len(r) - crcSlotBytes
	return r[head : len(r)-tail], Properties(r[len(r)-len(model.Properties) : end : end])
}

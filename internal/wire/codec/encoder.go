package codec

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"

	"rmq/remoting/protocol"
)

// encoder writes one frame straight down: begin, the ext fields, finish. The hot headers
// use it in place of a Command. It allocates only when dst is too small.
type encoder struct {
	dst  []byte
	ser  protocol.Serialize
	at   int  // where the frame begins
	ext  int  // binary: the index of the length of the ext fields
	some bool // JSON: an ext field has been written
}

// begin writes everything before the ext fields. A code that the binary header cannot hold makes
// the frame a JSON one.
func (e *encoder) begin(code, opaque, flag int32, remark string) {
	e.at = len(e.dst)
	e.dst = append(e.dst, 0, 0, 0, 0, 0, 0, 0, 0)
	if e.ser == protocol.Binary && code == int32(int16(code)) {
		e.dst = appendBinaryStart(e.dst, code, Go, Version, opaque, flag, len(remark))
		e.dst = append(e.dst, remark...)
		e.ext = len(e.dst)
		e.dst = append(e.dst, 0, 0, 0, 0)
		return
	}
	e.ser = protocol.JSON
	e.dst = appendJSONStart(e.dst, code)
}

// key writes a name and, in the binary form, the length of a value of n bytes. JSON names are ours and
// need no escapes.
func (e *encoder) key(name string, n int) {
	letter := len(name) == 1 // as in a send; one append is faster than three
	switch {
	case e.ser == protocol.Binary && letter:
		e.dst = append(e.dst, 0, 1, name[0], byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	case e.ser == protocol.Binary:
		e.dst = binary.BigEndian.AppendUint16(e.dst, uint16(len(name)))
		e.dst = append(e.dst, name...)
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(n))
	case !e.some:
		e.some = true
		e.dst = append(e.dst, `,"extFields":{"`...)
		e.dst = append(e.dst, name...)
		e.dst = append(e.dst, '"', ':')
	case letter:
		e.dst = append(e.dst, ',', '"', name[0], '"', ':')
	default:
		e.dst = append(e.dst, ',', '"')
		e.dst = append(e.dst, name...)
		e.dst = append(e.dst, '"', ':')
	}
}

func (e *encoder) bytes(name string, v []byte) {
	e.key(name, len(v))
	if e.ser == protocol.Binary {
		e.dst = append(e.dst, v...)
	} else {
		e.dst = appendQuoted(e.dst, v)
	}
}

// optional is bytes for a value that is left out when it is empty.
func (e *encoder) optional(name string, v []byte) {
	if len(v) > 0 {
		e.bytes(name, v)
	}
}

// plain is for text of ours without anything to escape.
func (e *encoder) plain(name, v string) {
	e.key(name, len(v))
	if e.ser == protocol.Binary {
		e.dst = append(e.dst, v...)
		return
	}
	e.dst = append(e.dst, '"')
	e.dst = append(e.dst, v...)
	e.dst = append(e.dst, '"')
}

func (e *encoder) int(name string, v int64) {
	e.key(name, 0)
	at := len(e.dst)
	if e.ser == protocol.Binary {
		e.dst = strconv.AppendInt(e.dst, v, 10)
		binary.BigEndian.PutUint32(e.dst[at-4:], uint32(len(e.dst)-at))
		return
	}
	e.dst = append(e.dst, '"')
	e.dst = strconv.AppendInt(e.dst, v, 10)
	e.dst = append(e.dst, '"')
}

func (e *encoder) bool(name string, v bool) {
	if v {
		e.plain(name, "true")
	} else {
		e.plain(name, "false")
	}
}

// finish writes the rest and the lengths, for a body of bodyBytes that follows.
func (e *encoder) finish(opaque, flag int32, remark string, bodyBytes int) []byte {
	if e.ser == protocol.Binary {
		extBytes := len(e.dst) - e.ext - 4
		binary.BigEndian.PutUint32(e.dst[e.ext:], uint32(extBytes))
	} else {
		if e.some {
			e.dst = append(e.dst, '}')
		}
		e.dst = appendJSONEnd(e.dst, Go, Version, opaque, flag, remark)
	}
	putLengths(e.dst[e.at:], e.ser, bodyBytes)
	return e.dst
}

// InsertExt puts more ext fields into the frame that begins at from and ends dst, without a look at the others. It
// returns false, and dst as it was, where the header has none yet or was not written by this package.
func InsertExt(dst []byte, from int, fields []Field) ([]byte, bool) {
	frame := dst[from:]
	word := binary.BigEndian.Uint32(frame[4:])
	s := protocol.Serialize(word >> 24)
	header := frame[8:][:word&maxHeaderBytes]
	bodyBytes := len(frame) - 8 - len(header)

	var room [256]byte
	text := room[:0]
	at := len(header)
	if s == protocol.Binary {
		// The ext fields end a binary header, so the new ones go to its end.
		for _, f := range fields {
			text = binary.BigEndian.AppendUint16(text, uint16(len(f.Key)))
			text = append(text, f.Key...)
			text = binary.BigEndian.AppendUint32(text, uint32(len(f.Value)))
			text = append(text, f.Value...)
		}
		// Their total length follows the remark; see minBinaryBytes for the layout.
		remarkBytes := binary.BigEndian.Uint32(header[13:])
		ext := header[17+remarkBytes:]
		extBytes := binary.BigEndian.Uint32(ext) + uint32(len(text))
		binary.BigEndian.PutUint32(ext, extBytes)
	} else {
		// This package writes the ext fields right after the code, so only the start of the header is searched.
		const open = `,"extFields":{`
		const longestCode = len(`{"code":-2147483648`)
		start := header[:min(at, longestCode+len(open))]
		at = bytes.Index(start, []byte(open))
		if at < 0 {
			return dst, false
		}
		at += len(open)
		// The new fields go first. An old one follows, so each ends in a comma.
		for _, f := range fields {
			text = appendQuoted(text, f.Key)
			text = append(text, ':')
			text = appendQuoted(text, f.Value)
			text = append(text, ',')
		}
	}

	end := from + 8 + len(header) + len(text)
	dst = slices.Insert(dst, from+8+at, text...)
	putLengths(dst[from:end], s, bodyBytes)
	return dst, true
}

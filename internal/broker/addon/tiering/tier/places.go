package tier

import "encoding/binary"

// place is where an object has one frame of the log. Message ids and returned messages name only a position, and a
// repair needs the bytes in the order of the log.
type place struct {
	pos    int64
	record bool // else the header of a raft entry, or the head of a blank
	span   Span
}

// placeBlock is a part of the places of an object, which are in the order of the log.
type placeBlock struct {
	To int64 `json:"to"` // the end of its last frame in the log
	Span
}

// placeWriter encodes places.
type placeWriter struct {
	off    int64 // of buf in its object
	buf    []byte
	blocks []placeBlock
	begin  int   // of the open block in buf
	to     int64 // the end of the last frame in the open block
}

func (w *placeWriter) add(p place) {
	sizeAndKind := uint64(p.span.Len) << 1
	if p.record {
		sizeAndKind |= 1
	}
	b := binary.AppendUvarint(w.buf, uint64(p.pos-w.to))
	b = binary.AppendUvarint(b, sizeAndKind)
	b = binary.AppendUvarint(b, uint64(p.span.Off))
	w.buf = binary.BigEndian.AppendUint32(b, p.span.Sum)
	w.to = p.pos + p.span.Len
	// A directory is fetched for each object that a queue is read from, so these blocks are large and few.
	if len(w.buf)-w.begin >= 4*blockBytes {
		w.endBlock()
	}
}

// endBlock closes the open block, if it has a place.
func (w *placeWriter) endBlock() {
	if len(w.buf) > w.begin {
		w.blocks = append(w.blocks, placeBlock{To: w.to, Span: spanOf(w.off+int64(w.begin), w.buf[w.begin:])})
	}
	w.begin = len(w.buf)
	w.to = 0
}

func parsePlaceBlock(b []byte) ([]place, error) {
	f := fields{rest: b}
	var places []place
	var to int64
	for len(f.rest) > 0 {
		p := place{pos: to + f.number(max(anyNumber-to, 0))}
		sizeAndKind := f.number(2*maxSpan + 1)
		p.record = sizeAndKind&1 == 1
		p.span.Len = sizeAndKind >> 1
		p.span.Off = f.number(anyNumber)
		p.span.Sum = binary.BigEndian.Uint32(f.bytes(4))
		places = append(places, p)
		to = p.pos + p.span.Len
	}
	return places, f.err
}

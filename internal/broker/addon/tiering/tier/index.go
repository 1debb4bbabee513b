package tier

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"strings"
)

// Run is consecutive messages of one queue that are adjacent in an object. It is the unit of reads and checksums.
//
// A page also has an empty run for each queue of the page before that got no messages. It repeats where the queue ended,
// so that a binary search over pages works for idle queues too.
type Run struct {
	Topic  string `json:"topic"`
	Queue  int32  `json:"queue"`
	First  int64  `json:"-"` // queue offsets [First, Next)
	Next   int64  `json:"next"`
	Oldest int64  `json:"-"` // store times, in ms
	Newest int64  `json:"newest"`

	child int    // of a page: which of its objects has the run
	span  Span   // in that object
	key   string // of that object; set by a search
	from  int64  // the position at which that object begins; likewise
}

func (r *Run) empty() bool { return r.First == r.Next }

// compareQueue orders runs by their queues alone.
func (r *Run) compareQueue(topic string, queue int32) int {
	return cmp.Or(strings.Compare(r.Topic, topic), cmp.Compare(r.Queue, queue))
}

// indexBlock is a part of an index: runs in the order of topic, queue and offset.
type indexBlock struct {
	Last Run `json:"last"`
	Span
}

// blockBytes is the size at which a block of an index or of places is full.
const blockBytes = 8 << 10

// indexWriter encodes an index.
type indexWriter struct {
	off    int64 // of buf in its object
	buf    []byte
	blocks []indexBlock
	begin  int // of the open block in buf
	last   Run // of the open block
}

func (w *indexWriter) add(r *Run) {
	b := w.buf
	if r.Topic == w.last.Topic {
		b = append(b, 0)
	} else {
		b = binary.AppendUvarint(b, uint64(len(r.Topic)))
		b = append(b, r.Topic...)
	}
	b = binary.AppendVarint(b, r.Oldest-w.last.Oldest)
	for _, n := range [...]int64{int64(r.Queue), r.First, r.Next - r.First, r.Newest - r.Oldest, int64(r.child), r.span.Off, r.span.Len} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	w.buf = binary.BigEndian.AppendUint32(b, r.span.Sum)
	w.last = *r
	if len(w.buf)-w.begin >= blockBytes {
		w.endBlock()
	}
}

// endBlock closes the open block, if it has a run.
func (w *indexWriter) endBlock() {
	if len(w.buf) > w.begin {
		w.blocks = append(w.blocks, indexBlock{Last: w.last, Span: spanOf(w.off+int64(w.begin), w.buf[w.begin:])})
	}
	w.begin = len(w.buf)
	w.last = Run{}
}

var errMalformed = errors.New("a block is malformed")

// fields reads the fields of a block. After the first bad one it returns zeros, and has nothing left.
type fields struct {
	rest []byte
	err  error
}

func (f *fields) fail() {
	f.rest = nil
	f.err = errMalformed
}

// number reads an unsigned varint of at most limit.
func (f *fields) number(limit int64) int64 {
	v, n := binary.Uvarint(f.rest)
	if n <= 0 || v > uint64(limit) {
		f.fail()
		return 0
	}
	f.rest = f.rest[n:]
	return int64(v)
}

func (f *fields) signed() int64 {
	v, n := binary.Varint(f.rest)
	if n <= 0 {
		f.fail()
		return 0
	}
	f.rest = f.rest[n:]
	return v
}

func (f *fields) bytes(n int) []byte {
	if n > len(f.rest) {
		f.fail()
		return make([]byte, n)
	}
	b := f.rest[:n]
	f.rest = f.rest[n:]
	return b
}

// anyNumber leaves room for the sum of two fields.
const anyNumber = math.MaxInt64 / 2

func parseIndexBlock(b []byte) ([]Run, error) {
	f := fields{rest: b}
	var runs []Run
	var r Run
	for len(f.rest) > 0 {
		if n := f.number(math.MaxUint16); n > 0 {
			r.Topic = string(f.bytes(int(n)))
		}
		r.Oldest += f.signed()
		r.Queue = int32(f.number(math.MaxInt32))
		r.First = f.number(anyNumber)
		r.Next = r.First + f.number(anyNumber)
		r.Newest = r.Oldest + f.number(anyNumber)
		r.child = int(f.number(pageObjects - 1))
		r.span.Off = f.number(anyNumber)
		r.span.Len = f.number(maxSpan)
		r.span.Sum = binary.BigEndian.Uint32(f.bytes(4))
		runs = append(runs, r)
	}
	return runs, f.err
}

// indexReader goes through a whole index, and decodes one block at a time.
type indexReader struct {
	blocks [][]byte
	runs   []Run
	err    error
}

// readIndex fetches the index of an object or page, past the cache.
func (r remote) readIndex(ctx context.Context, ref *Ref) (*directory, *indexReader, error) {
	d, err := r.directory(ctx, ref)
	if err != nil {
		return nil, nil, err
	}
	spans := make([]Span, len(d.Index))
	for i, block := range d.Index {
		spans[i] = block.Span
	}
	x := new(indexReader)
	return d, x, r.getSpans(ctx, ref.Key, spans, func(_ int, b []byte) { x.blocks = append(x.blocks, b) })
}

// eachRun calls f with the runs of an object or page, past the cache, and returns its directory.
func (r remote) eachRun(ctx context.Context, ref *Ref, f func(*Run)) (*directory, error) {
	d, index, err := r.readIndex(ctx, ref)
	if err != nil {
		return nil, err
	}
	for run := index.take(); run != nil; run = index.take() {
		f(run)
	}
	return d, index.err
}

// peek returns the next run, or nil at the end and after an error.
func (x *indexReader) peek() *Run {
	for len(x.runs) == 0 && len(x.blocks) > 0 && x.err == nil {
		x.runs, x.err = parseIndexBlock(x.blocks[0])
		x.blocks = x.blocks[1:]
	}
	if len(x.runs) == 0 || x.err != nil {
		return nil
	}
	return &x.runs[0]
}

// take is peek that also moves on.
func (x *indexReader) take() *Run {
	r := x.peek()
	if r != nil {
		x.runs = x.runs[1:]
	}
	return r
}

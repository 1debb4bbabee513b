package tier

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/binenc"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/objectstore"
	"rmq/message"
)

const (
	// runBytes ends a run, so that a reader of one message fetches little more.
	runBytes = 256 << 10
	// runTime ends a run too, because messages expire run by run.
	runTime = time.Minute
	// joinBytes of metadata may join an object of any class.
	joinBytes = 4 << 10
)

// cut is a range of the log in memory, on its way into objects. Its buffers serve one range after the other.
type cut struct {
	arena   []byte // the frames, in the order of the log
	unmap   func() error
	frames  []frame
	queues  []*cutQueue // the first stands for frames that are in no queue
	numbers map[string]map[int32]*cutQueue
	order   []int32 // of the frames in their objects
}

// frame is a record, or other bytes of the log.
type frame struct {
	pos    int64
	offset int64 // in its queue; -1: the queue does not have it
	time   int64
	at     uint32 // in the arena
	place  uint32 // in its object
	size   uint32
	count  int32 // of its messages
	queue  int32 // in cut.queues; negative for what is not a record
}

// cutQueue is one queue of a cut.
type cutQueue struct {
	engine.QueueName
	number int32
	count  int
	frames []int32 // a part of cut.order
}

// free gives the buffers back.
func (c *cut) free() {
	if c.unmap != nil {
		_ = c.unmap() // it fails only for a wrong address
	}
	*c = cut{}
}

// reserve makes room for n more bytes in the arena.
func (c *cut) reserve(n int) error {
	if len(c.arena)+n <= cap(c.arena) {
		return nil
	}
	const slack = 4 << 20 // for the last unit; pages that are not touched cost nothing
	b, unmap, err := vfs.Anonymous(len(c.arena) + n + slack)
	if err != nil {
		return err
	}
	b = b[:copy(b, c.arena)]
	if c.unmap != nil {
		_ = c.unmap() // it fails only for a wrong address
	}
	c.arena = b
	c.unmap = unmap
	return nil
}

// reset empties the cut, and keeps its buffers.
func (c *cut) reset() {
	c.arena = c.arena[:0]
	c.frames = c.frames[:0]
	c.queues = []*cutQueue{{}}
	c.numbers = map[string]map[int32]*cutQueue{}
}

// add appends a frame, for which the arena has room. rec is nil unless it is a record.
func (c *cut) add(pos int64, b []byte, rec *message.Record) {
	f := frame{pos: pos, offset: -1, at: uint32(len(c.arena)), size: uint32(len(b)), queue: -1}
	if rec != nil {
		f.time = rec.StoreTimestamp
		f.queue = 0
		// Metadata is restored from heads. Objects have it only for repairs, and do not stay for it.
		if rec.SysFlag.ConsumesOffset() && string(rec.Topic) != message.TopicTables {
			f.offset = rec.QueueOffset
			f.count = int32(rec.Count())
			f.queue = c.queueOf(rec).number
		}
	}
	c.queues[max(f.queue, 0)].count++
	c.arena = append(c.arena, b...)
	c.frames = append(c.frames, f)
}

// read fills the cut with the log from a position on, and returns where it ends.
func (c *cut) read(ctx context.Context, t *Tier, from, stop int64) (to int64, err error) {
	c.reset()
	failure := c.reserve(int(stop - from))
	news := false
	var steps background.Steps
	to, err = t.store.Export(ctx, from, stop, func(pos int64, b []byte, rec *message.Record) {
		if failure = cmp.Or(failure, c.reserve(len(b))); failure != nil {
			return
		}
		news = news || rec != nil && !t.isManifest(rec)
		c.add(pos, b, rec)
		steps.Add(len(b))
	})
	if err = errors.Join(err, failure); err != nil {
		return from, err
	}
	if !news {
		c.frames = c.frames[:0]
		return to, nil
	}
	c.group()
	if err := t.store.WaitDispatchedPos(ctx, to); err != nil {
		return from, err
	}
	for _, q := range c.queues[1:] {
		if err := c.confirm(t, q, q.frames); err != nil {
			return from, err
		}
	}
	return to, nil
}

func (c *cut) queueOf(rec *message.Record) *cutQueue {
	byID := c.numbers[string(rec.Topic)]
	if byID == nil {
		byID = map[int32]*cutQueue{}
		c.numbers[string(rec.Topic)] = byID
	}
	q := byID[rec.QueueID]
	if q == nil {
		q = &cutQueue{QueueName: engine.QueueName{Topic: string(rec.Topic), ID: rec.QueueID}, number: int32(len(c.queues))}
		byID[rec.QueueID] = q
		c.queues = append(c.queues, q)
	}
	return q
}

// group gives each queue its frames.
func (c *cut) group() {
	c.order = slices.Grow(c.order[:0], len(c.frames))[:len(c.frames)]
	rest := c.order
	for _, q := range c.queues {
		q.frames, rest = rest[:0:q.count], rest[q.count:]
	}
	for i, f := range c.frames {
		q := c.queues[max(f.queue, 0)]
		q.frames = append(q.frames, int32(i))
	}
}

// confirm takes the offsets from those frames that their queue does not have. They are deleted, or from a log of Apache,
// where a topic that is created again repeats the offsets of its predecessor.
func (c *cut) confirm(t *Tier, q *cutQueue, frames []int32) error {
	first := &c.frames[frames[0]]
	last := &c.frames[frames[len(frames)-1]]
	next := first.offset
	for _, i := range frames[:len(frames)-1] {
		next += int64(c.frames[i].count)
	}
	all := last.offset == next
	for _, f := range slices.Compact([]*frame{first, last}) {
		e, err := t.store.Entries(q.Topic, q.ID, f.offset, 1)
		if err != nil && !errors.Is(err, engine.ErrOffsetTooSmall) && !errors.Is(err, engine.ErrNotFound) {
			return err
		}
		all = all && len(e) == 1 && e[0].Offset == f.pos
	}
	switch half := len(frames) / 2; {
	case all:
	case half == 0:
		first.offset = -1
	default:
		return errors.Join(c.confirm(t, q, frames[:half]), c.confirm(t, q, frames[half:]))
	}
	return nil
}

// object is one object of a cut: its frames, then its index, places and directory.
type object struct {
	c      *cut
	queues []*cutQueue
	tail   [3][]byte
	ref    Ref
}

// objects yields an object for each class of retention in the cut.
func (c *cut) objects(t *Tier) iter.Seq2[string, *object] {
	return func(yield func(string, *object) bool) {
		if len(c.frames) == 0 {
			return
		}
		var byClass [len(classes)][]*cutQueue
		shortest := len(classes)
		for _, q := range c.queues[1:] {
			_, retention := t.o.Rule(q.Topic, q.ID)
			rank := rankOf(retention)
			byClass[rank] = append(byClass[rank], q)
			shortest = min(shortest, rank)
		}
		// What is in no queue joins the shortest-lived object instead of costing a request, unless its space costs more.
		_, usual := t.o.Rule("", 0)
		switch {
		case shortest == len(classes):
			shortest = 0
		case shortest > rankOf(usual) && c.sizeOf(c.queues[:1]) > max(c.sizeOf(byClass[shortest]), joinBytes):
			shortest = rankOf(usual)
		}
		byClass[shortest] = append(byClass[shortest], c.queues[0])
		for rank, queues := range byClass {
			if len(queues) > 0 && !yield(classes[rank].name, c.layOut(queues, t.o.now().UnixMilli())) {
				return
			}
		}
	}
}

// sizeOf returns the bytes of the frames of some queues.
func (c *cut) sizeOf(queues []*cutQueue) (bytes int64) {
	for _, q := range queues {
		for _, i := range q.frames {
			bytes += int64(c.frames[i].size)
		}
	}
	return bytes
}

// layOut makes the object with the frames of some queues. now stands in for store times if it has no record.
func (c *cut) layOut(queues []*cutQueue, now int64) *object {
	slices.SortFunc(queues, func(a, b *cutQueue) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
	})
	o := &object{c: c, queues: queues, ref: Ref{Oldest: math.MaxInt64}}
	member := make([]bool, len(c.queues))
	var size int64
	for _, q := range queues {
		member[q.number] = true
		for _, i := range q.frames {
			f := &c.frames[i]
			f.place = uint32(size)
			size += int64(f.size)
			if f.queue >= 0 {
				o.ref.Oldest = min(o.ref.Oldest, f.time)
				o.ref.Newest = max(o.ref.Newest, f.time)
			}
		}
	}
	if o.ref.Oldest > o.ref.Newest {
		o.ref.Oldest = now
		o.ref.Newest = now
	}

	index := indexWriter{off: size}
	for _, q := range queues {
		c.addRuns(&index, q)
	}
	index.endBlock()
	places := placeWriter{off: size + int64(len(index.buf))}
	for i := range c.frames {
		if f := &c.frames[i]; member[max(f.queue, 0)] {
			places.add(place{pos: f.pos, record: f.queue >= 0, span: spanOf(int64(f.place), c.bytesOf(f))})
		}
	}
	places.endBlock()

	dir := mustJSON(directory{Version: formatVersion, Index: index.blocks, Places: places.blocks})
	o.tail = [3][]byte{index.buf, places.buf, dir}
	o.ref.Dir = spanOf(places.off+int64(len(places.buf)), dir)
	o.ref.IndexBytes = int64(len(index.buf))
	o.ref.Bytes = o.ref.Dir.Off + o.ref.Dir.Len
	return o
}

func (c *cut) bytesOf(f *frame) []byte {
	return c.arena[f.at : f.at+f.size]
}

// addRuns adds the runs of a queue to an index.
func (c *cut) addRuns(index *indexWriter, q *cutQueue) {
	var r Run
	for _, i := range q.frames {
		f := &c.frames[i]
		continues := f.offset == r.Next && r.span.Len+int64(f.size) <= runBytes && f.time-r.Oldest < runTime.Milliseconds()
		if !continues && !r.empty() {
			index.add(&r)
			r = Run{}
		}
		if f.offset < 0 {
			continue
		}
		if r.empty() {
			r = Run{Topic: q.Topic, Queue: q.ID, First: f.offset, Oldest: f.time, span: Span{Off: int64(f.place)}}
		}
		r.Next = f.offset + int64(f.count)
		r.Newest = max(r.Newest, f.time)
		r.span.Len += int64(f.size)
		r.span.Sum = crc32.Update(r.span.Sum, binenc.Castagnoli, c.bytesOf(f))
	}
	if !r.empty() {
		index.add(&r)
	}
}

// name gives the object its range of the log, and a key.
func (o *object) name(class string, from, to, generation int64) {
	o.ref.From = from
	o.ref.To = to
	o.ref.Key = newKey(dataDir, class, from, to, generation)
}

// put writes the object under its key.
func (o *object) put(ctx context.Context, dir remote) error {
	body, revoke := o.body()
	defer revoke()
	return dir.put(ctx, o.ref.Key, body)
}

// body returns the content of the object, which is gathered from the arena. An HTTP client may still read after its request
// has failed, so call revoke before the arena changes.
func (o *object) body() (body objectstore.Body, revoke func()) {
	l := new(lease)
	open := func() io.Reader {
		return &gatherer{lease: l, c: o.c, queues: o.queues, tail: o.tail[:]}
	}
	return objectstore.Body{Size: o.ref.Bytes, Open: open}, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.revoked = true
	}
}

// lease is the right to read an arena.
type lease struct {
	mu      sync.Mutex
	revoked bool
}

// gatherer reads an object.
type gatherer struct {
	*lease
	c      *cut
	rest   []byte      // of the current frame
	frames []int32     // of the current queue, after that frame
	queues []*cutQueue // after that queue
	tail   [][]byte
}

func (g *gatherer) Read(p []byte) (n int, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.revoked {
		return 0, io.ErrClosedPipe
	}
	for n < len(p) {
		switch {
		case len(g.rest) > 0:
			copied := copy(p[n:], g.rest)
			g.rest = g.rest[copied:]
			n += copied
		case len(g.frames) > 0:
			g.rest, g.frames = g.c.bytesOf(&g.c.frames[g.frames[0]]), g.frames[1:]
		case len(g.queues) > 0:
			g.frames, g.queues = g.queues[0].frames, g.queues[1:]
		case len(g.tail) > 0:
			g.rest, g.tail = g.tail[0], g.tail[1:]
		default:
			return n, io.EOF
		}
	}
	return n, nil
}

package embedded

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"rmq/engine"
	"rmq/internal/bench/harness"
	"rmq/message"
	"rmq/replication"
)

// readyRecords is the largest number of records in a ready batch.
const readyRecords = 64

// readySender sends records that were encoded beforehand: all are copies of the first message that Encode got. The
// position of a batch in the log identifies the messages of its records. It implements [harness.Sender].
type readySender struct {
	watch  *stopwatch
	slots  []readySlot
	vector []*engine.Append
	batch  []byte // of readyRecords equal records
	size   int    // of one record
}

// readySlot carries the messages of a batch. It is the slot of the first of them.
type readySlot struct {
	a   engine.Append
	ops []*harness.Op
}

// readySender returns the sender of a worker that measures the log alone; see harness.PathLog.
func (s *session) readySender(ops []*harness.Op) harness.Sender {
	n := &readySender{
		watch: s.newStopwatch(len(ops)),
		slots: make([]readySlot, len(ops)),
	}
	for i := range n.slots {
		sl := &n.slots[i]
		sl.a.Tag = int64(i)
		sl.a.Done = func(a *engine.Append) {
			if stored(a.Err) {
				s.placed.add(placement{
					pos:   a.Result.Pos,
					first: sl.ops[0].Seq(),
					count: len(sl.ops),
					size:  n.size,
				})
			}
			n.watch.complete(a, sl.ops...)
		}
	}
	return n
}

// stored reports whether an append with this outcome is in the log, or may be.
func stored(err error) bool {
	return err == nil || errors.Is(err, engine.ErrIndeterminate) || errors.Is(err, replication.ErrNoReplica)
}

func (n *readySender) Encode(_ *harness.Op, m *message.Message) (int, error) {
	if n.size > 0 {
		return n.size, nil
	}
	m.CRCSlot = true // as a broker stores it
	for range readyRecords {
		b, err := message.AppendRecord(n.batch, m)
		if err != nil {
			return 0, err
		}
		n.batch = b
	}
	n.size = len(n.batch) / readyRecords
	return n.size, nil
}

func (n *readySender) Send(ops []*harness.Op) {
	n.vector = n.vector[:0]
	for part := range slices.Chunk(ops, readyRecords) {
		sl := &n.slots[part[0].Slot]
		sl.ops = append(sl.ops[:0], part...)
		sl.a.Record = n.batch[:len(part)*n.size]
		n.vector = append(n.vector, &sl.a)
	}
	n.watch.submit(n.vector)
}

// placement locates the messages of one batch in the log.
type placement struct {
	pos   int64 // of the first record
	first int64 // number of the first message; the others follow in steps of placements.workers
	count int   // of records
	size  int   // of one record, in bytes
}

// placements map positions in the log to the numbers of messages. The zero value is empty.
type placements struct {
	workers int64

	mu  sync.Mutex
	all []placement
}

func (p *placements) add(b placement) {
	p.mu.Lock()
	p.all = append(p.all, b)
	p.mu.Unlock()
}

// sort puts the batches in the order of the log, for find. Neither method locks: all appends must have completed.
func (p *placements) sort() {
	slices.SortFunc(p.all, func(a, b placement) int {
		return cmp.Compare(a.pos, b.pos)
	})
}

// find returns the number of the message whose record is at pos, or -1 if there is none.
func (p *placements) find(pos int64) int64 {
	i, exact := slices.BinarySearchFunc(p.all, pos, func(b placement, pos int64) int {
		return cmp.Compare(b.pos, pos)
	})
	if !exact {
		i--
	}
	if i < 0 {
		return -1
	}

	b := p.all[i]
	inBatch := pos - b.pos
	n := inBatch / int64(b.size)
	if n >= int64(b.count) || inBatch%int64(b.size) != 0 {
		return -1
	}
	return b.first + n*p.workers
}

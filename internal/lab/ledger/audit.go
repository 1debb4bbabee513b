package ledger

import (
	"fmt"
	"iter"
	"math/bits"
	"sync/atomic"

	"rmq/internal/measure/results"
)

// Auditor checks what a benchmark reads back against what was acknowledged. Its memory is a few bits a message.
type Auditor struct {
	runID           uint64
	books           *Books
	byQueue, byScan *Reading
	noScan          string       // why the log is not scanned
	cut             bool         // the scan stopped before the end of the log
	unread          atomic.Int64 // queue offsets that could not be read
	expired         atomic.Int64 // queue offsets that retention has removed
}

// NewAuditor makes an auditor for the messages of a run.
func NewAuditor(runID uint64, b *Books) *Auditor {
	n := &notes{}
	return &Auditor{
		runID:   runID,
		books:   b,
		byQueue: newReading(b, n),
		byScan:  newReading(b, n),
	}
}

// QueueReader checks one queue, read in the order of its offsets. For one goroutine.
type QueueReader struct {
	a *Auditor
	q *Queue
}

// Queue returns the reader for one queue.
func (a *Auditor) Queue(topic string, id int32) *QueueReader {
	name := fmt.Sprintf("%s/%d", topic, id)
	return &QueueReader{a: a, q: a.byQueue.Queue(name, id)}
}

// Special values for the number of the message that a record represents.
const (
	noMessage = -1 // the record represents no message
	ownBody   = -2 // the number is in its body
)

// Body takes the body of the record at a queue offset.
func (r *QueueReader) Body(offset int64, b []byte) { r.take(offset, b, ownBody) }

// BodyOf is Body for a record that represents message seq though its body was made for another one; -1: for none.
func (r *QueueReader) BodyOf(offset, seq int64, b []byte) {
	r.take(offset, b, max(seq, noMessage))
}

func (r *QueueReader) take(offset int64, b []byte, of int64) {
	if seq, err := r.a.parse(r.a.byQueue, b, of); err != nil {
		r.a.byQueue.Damage(r.q.at(offset), err)
	} else {
		r.q.take(offset, seq, laneIn(b))
	}
}

// Missing records that a queue offset below the end of its queue could not be read.
func (r *QueueReader) Missing(offset int64, err error) {
	r.a.unread.Add(1)
	r.a.byQueue.notes.say("%s: %v", r.q.at(offset), err)
}

// Expired records that retention has removed n messages from the beginning of the queue: they cannot be judged.
func (r *QueueReader) Expired(n int64) { r.a.expired.Add(n) }

// Scan takes the body of the record at a position of the log.
func (a *Auditor) Scan(pos int64, b []byte) { a.scan(pos, b, ownBody) }

// ScanOf is Scan for a record that represents message seq though its body was made for another one; -1: for none.
func (a *Auditor) ScanOf(pos, seq int64, b []byte) {
	a.scan(pos, b, max(seq, noMessage))
}

func (a *Auditor) scan(pos int64, b []byte, of int64) {
	where := func() string { return fmt.Sprintf("position %d", pos) }
	if seq, err := a.parse(a.byScan, b, of); err != nil {
		a.byScan.Damage(where(), err)
	} else {
		a.byScan.Take(seq, where)
	}
}

// parse checks a body and returns the number of its message: of, or with ownBody the number in the body.
func (a *Auditor) parse(r *Reading, b []byte, of int64) (int64, error) {
	if len(b) < LeastBytes {
		return r.numberFor(b)
	}
	seq, err := ParsePayload(b, a.runID)
	if of != ownBody {
		return of, err
	}
	return WithoutLane(seq), err
}

// NoScan records that the log cannot be scanned, and why. The queues then decide alone.
func (a *Auditor) NoScan(why string) { a.noScan = why }

// ScanEnded records that a scan of the log stopped at pos, before its end, which is 0 if it is not known.
func (a *Auditor) ScanEnded(pos, end int64, err error) {
	a.cut = true
	where := fmt.Sprintf("scan stopped at %d", pos)
	if end > 0 {
		where += fmt.Sprintf(" of %d", end)
	}
	a.byScan.Damage(where, err)
}

// NotInQueues yields the acknowledged messages that no queue had.
func (a *Auditor) NotInQueues() iter.Seq[int64] { return a.byQueue.Lost() }

// Gaps returns an error unless every offset of the queues was read. Only then is a message that they lack lost.
func (a *Auditor) Gaps() error {
	if n := a.expired.Load(); n > 0 {
		return fmt.Errorf("retention has removed %d messages", n)
	}
	if n := a.unread.Load(); n > 0 {
		return fmt.Errorf("%d queue offsets have no message: %s", n, a.byQueue.Note())
	}
	return nil
}

// Outcome returns the outcome for the result. A message counts as lost only if the log was read to its end and lacks
// it. Any other missing message counts as unread, which is a fault, too, but not a loss.
func Outcome(a *Auditor) *results.Verify {
	q, s := a.byQueue, a.byScan
	v := &results.Verify{
		ByQueue:    q.Found.Load(),
		ByScan:     s.Found.Load(),
		Duplicated: q.Duplicated.Load() + s.Duplicated.Load(),
		Corrupted:  q.Damaged.Load() + q.Phantom.Load() + s.Damaged.Load() + s.Phantom.Load(),
		Reordered:  q.Reordered.Load(),
		NoScan:     a.noScan,
		Note:       q.Note(),
	}

	a.count(v, 0, len(q.once))

	// Messages that retention has removed are not held against the store.
	v.Unread = max(v.Unread, a.unread.Load())
	v.Expired = min(v.Unread, a.expired.Load())
	v.Unread -= v.Expired
	return v
}

// Align rounds the number of a message up to one at which Outcomes can divide.
func Align(n int64) int64 { return (n + 63) &^ 63 }

// Outcomes divides the outcome before some aligned numbers, lowest first. The last part gets the faults that have no number.
func Outcomes(a *Auditor, before []int64) (parts []*results.Verify) {
	rest := Outcome(a)
	from := 0
	for _, n := range before {
		to := int(n >> 6)
		v := &results.Verify{NoScan: rest.NoScan}
		a.count(v, from, to)
		for ; from < to; from++ {
			v.ByQueue += int64(bits.OnesCount64(a.byQueue.once[from].Load()))
			v.ByScan += int64(bits.OnesCount64(a.byScan.once[from].Load()))
		}
		v.Expired = min(v.Unread, rest.Expired) // retention takes the oldest
		v.Unread -= v.Expired
		if !v.OK() {
			v.Note = rest.Note
		}
		parts = append(parts, v)

		rest.Acked -= v.Acked
		rest.ByQueue -= v.ByQueue
		rest.ByScan -= v.ByScan
		rest.Lost -= v.Lost
		rest.Unread -= v.Unread
		rest.Expired -= v.Expired
		rest.Unacked -= v.Unacked
	}
	return append(parts, rest)
}

// count adds the fates of the messages in some words of the sets to v.
func (a *Auditor) count(v *results.Verify, from, to int) {
	whole := a.noScan == "" && !a.cut
	for i := from; i < to; i++ {
		acked := a.books.Acked.word(i)
		inQueue := a.byQueue.once[i].Load()
		inLog := a.byScan.once[i].Load()
		if !whole {
			// The queues may have messages that the scan did not reach.
			inLog |= inQueue
		}
		v.Acked += int64(bits.OnesCount64(acked))
		missing := int64(bits.OnesCount64(acked &^ inLog))
		if whole {
			v.Lost += missing
		} else {
			v.Unread += missing
		}
		v.Unread += int64(bits.OnesCount64(acked & inLog &^ inQueue))
		v.Unacked += int64(bits.OnesCount64((inQueue | inLog) &^ acked))
	}
}

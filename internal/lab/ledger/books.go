package ledger

import (
	"fmt"
	"iter"
	"math/bits"
	"sync"
	"sync/atomic"
)

// Set is a set of message numbers, one bit each. For one goroutine at a time.
type Set struct{ words []uint64 }

// Add puts a number into the set.
func (s *Set) Add(n int64) {
	i := n >> 6
	if i >= int64(len(s.words)) {
		words := max(i+1, int64(2*len(s.words)), 1<<14)
		grown := make([]uint64, words)
		copy(grown, s.words)
		s.words = grown
	}
	s.words[i] |= 1 << (n & 63)
}

// Has reports whether a number is in the set.
func (s *Set) Has(n int64) bool {
	return s.word(int(n>>6))>>(n&63)&1 == 1
}

// Union adds all of other, which is of no use afterwards.
func (s *Set) Union(other *Set) {
	if len(other.words) > len(s.words) {
		s.words, other.words = other.words, s.words
	}
	for i, b := range other.words {
		s.words[i] |= b
	}
}

// Without counts the numbers that are in s and not in other.
func (s *Set) Without(other *Set) (n int64) {
	for i, b := range s.words {
		n += int64(bits.OnesCount64(b &^ other.word(i)))
	}
	return n
}

func (s *Set) word(i int) uint64 {
	if i < len(s.words) {
		return s.words[i]
	}
	return 0
}

// Books are the senders' record of their messages, whose numbers are 0 and more.
type Books struct {
	Sent    int64 // no number reaches this
	Acked   Set
	Refused Set // answered as not stored
	// Anonymous has the messages whose bodies are too short for a number.
	Anonymous Set
	// Lane is the lane of a message, a small number. Within a queue, messages of one lane keep their order.
	// nil: the bodies name their lanes.
	Lane func(n int64) int
	// Place returns the queue that a message was sent to, and the offset in its answer, -1 if there was none.
	// nil: any place will do.
	Place func(n int64) (queue int32, offset int64)
}

// Reading records the messages found on one pass through a store. Its methods may be called by many goroutines at once.
type Reading struct {
	Found      atomic.Int64
	Duplicated atomic.Int64 // found once more
	Reordered  atomic.Int64 // after a later message of its lane, or not at the place in its answer
	Phantom    atomic.Int64 // never sent, or refused
	Damaged    atomic.Int64

	books *Books
	once  []atomic.Uint64 // a bit for each message that was found
	twice []atomic.Uint64 // a bit for each message that was found again
	notes *notes

	anonymous anonymousCount
}

// notes keeps the first complaint.
type notes struct {
	mu    sync.Mutex
	first string
}

func (n *notes) say(format string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.first == "" {
		n.first = fmt.Sprintf(format, args...)
	}
}

// NewReading begins a reading. The books must not change any more.
func NewReading(b *Books) *Reading { return newReading(b, &notes{}) }

func newReading(b *Books, n *notes) *Reading {
	words := b.Sent>>6 + 1
	return &Reading{
		books: b,
		once:  make([]atomic.Uint64, words),
		twice: make([]atomic.Uint64, words),
		notes: n,
	}
}

// Note is the first complaint, "" if there is none.
func (r *Reading) Note() string {
	r.notes.mu.Lock()
	defer r.notes.mu.Unlock()
	return r.notes.first
}

// Take judges a message that was found; where returns its place for a complaint. Take returns false for a message that
// was never sent.
func (r *Reading) Take(n int64, where func() string) bool {
	if n < 0 || n >= r.books.Sent || r.books.Refused.Has(n) {
		r.Phantom.Add(1)
		r.notes.say("%s: message %d was never sent, or refused", where(), n)
		return false
	}
	r.Found.Add(1)
	bit := uint64(1) << (n & 63)
	foundBefore := r.once[n>>6].Or(bit)&bit != 0
	if foundBefore {
		r.twice[n>>6].Or(bit)
		r.Duplicated.Add(1)
		r.notes.say("%s: message %d a second time", where(), n)
	}
	return true
}

// Damage books something that cannot be read.
func (r *Reading) Damage(where string, err error) {
	r.Damaged.Add(1)
	r.notes.say("%s: %v", where, err)
}

// Fate is the outcome of a message.
type Fate int

// Fates of a message.
const (
	Absent Fate = iota // not found, and not acknowledged
	Lost               // not found, though acknowledged
	Once               // found
	Twice              // found more than once
)

// Fate returns the fate of message n.
func (r *Reading) Fate(n int64) Fate {
	bit := uint64(1) << (n & 63)
	switch {
	case r.twice[n>>6].Load()&bit != 0:
		return Twice
	case r.once[n>>6].Load()&bit != 0:
		return Once
	case r.books.Acked.Has(n):
		return Lost
	}
	return Absent
}

// Lost yields the messages that were acknowledged and not found. The caller must consider whether the store was read
// to its end, and what retention has removed.
func (r *Reading) Lost() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for i := range r.once {
			missing := r.books.Acked.word(i) &^ r.once[i].Load()
			for left := missing; left != 0; left &= left - 1 {
				n := int64(i)<<6 + int64(bits.TrailingZeros64(left))
				if !yield(n) {
					return
				}
			}
		}
	}
}

// Copies counts what was found beyond one write of each message. Write n is an attempt to send message of(n).
func (r *Reading) Copies(of func(n int64) int64) (copies int64) {
	there := map[int64]bool{}
	for n := range r.books.Sent {
		if r.Fate(n) < Once {
			continue
		}
		if there[of(n)] {
			copies++
		}
		there[of(n)] = true
	}
	return copies
}

// Queue judges one queue, read in the order of its offsets. For one goroutine.
type Queue struct {
	r    *Reading
	id   int32
	name string
	last []int64 // newest message by lane, plus one
}

// Queue begins with a queue; name is for complaints.
func (r *Reading) Queue(name string, id int32) *Queue {
	return &Queue{r: r, id: id, name: name}
}

func (q *Queue) at(offset int64) string {
	return fmt.Sprintf("queue %s offset %d", q.name, offset)
}

// Take judges the message at an offset.
func (q *Queue) Take(offset, n int64) { q.take(offset, n, NoLane) }

// take is Take for a message whose body may name its lane.
func (q *Queue) take(offset, n int64, lane int) {
	r := q.r
	b := q.r.books
	if !r.Take(n, func() string { return q.at(offset) }) {
		return
	}
	if b.Place != nil {
		id, at := b.Place(n)
		if id != q.id || at >= 0 && at != offset {
			r.Reordered.Add(1)
			r.notes.say("%s: message %d, which belongs to queue %d offset %d", q.at(offset), n, id, at)
		}
	}

	if b.Lane != nil {
		lane = b.Lane(n)
	}
	if lane == NoLane || b.Anonymous.Has(n) {
		return
	}
	for lane >= len(q.last) {
		q.last = append(q.last, 0)
	}
	if n+1 < q.last[lane] {
		r.Reordered.Add(1)
		r.notes.say("%s: message %d after %d", q.at(offset), n, q.last[lane]-1)
	}
	q.last[lane] = n + 1
}

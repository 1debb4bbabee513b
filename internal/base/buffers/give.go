package buffers

import (
	"math/bits"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"
)

// maxReclaimed bounds the bytes that [Give] has in circulation. The garbage collector counts them as live, so at its default
// setting they cost a process twice as much.
const maxReclaimed = 16 << 20

var gifts = reclaimer{limit: maxReclaimed}

// Give returns n > 0 bytes with any contents, which the caller keeps for as long as it likes. They are used again once the
// garbage collector has found nothing that refers to them. A consumer that allocated each response would start a collection
// for every few MiB that it reads.
func Give(n int) []byte { return gifts.give(n) }

// reclaimer gets buffers back through finalizers. It refers to a buffer by its first byte, which holds its state.
type reclaimer struct {
	limit       int64
	circulating atomic.Int64
	idle        [bits.UintSize]sync.Pool // [k] has buffers of 1<<k bytes
}

const (
	given = iota
	idle
)

func (r *reclaimer) give(n int) []byte {
	class := bits.Len(uint(max(n, 16))) // with room for the state; smaller objects may never be finalized
	state, ok := r.idle[class].Get().(*byte)
	if !ok {
		if r.circulating.Add(1<<class) > r.limit {
			r.circulating.Add(-1 << class)
			return uncleared(n)
		}
		state = &make([]byte, 1<<class)[0]
		r.watch(state, class)
	}
	*state = given
	return unsafe.Slice(state, 1+n)[1:]
}

// watch makes a buffer idle when its holders have dropped it, and frees it when the pool has.
func (r *reclaimer) watch(state *byte, class int) {
	runtime.SetFinalizer(state, func(state *byte) {
		if *state == idle {
			r.circulating.Add(-1 << class)
			return
		}
		*state = idle
		r.watch(state, class)
		r.idle[class].Put(state)
	})
}

// uncleared returns n > 0 new bytes with any contents.
func uncleared(n int) []byte {
	// A Builder is the only way to memory that the runtime has not cleared.
	var b strings.Builder
	b.Grow(n)
	b.WriteByte(0)
	return unsafe.Slice(unsafe.StringData(b.String()), n)
}

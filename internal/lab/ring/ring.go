// Package ring is the shared memory through which rmqbench measures a log inside another process, the guest.
//
// rmqbench plans messages far ahead: their due times and queues. A thread of the guest makes the bodies, appends them and
// notes the times, which rmqbench collects later. So no message waits for another process, and the acknowledgements
// outlast a kill of the guest. bench/peers/java/Ring.java has the same layout.
package ring

import (
	"errors"
	"os"
	"sync/atomic"
	"unsafe"

	"github.com/edsrzf/mmap-go"
)

// Header is the beginning of a ring. Times are nanoseconds of CLOCK_MONOTONIC.
type Header struct {
	// Written by rmqbench.
	Base    atomic.Int64 // when the load begins; 0: not known yet
	End     atomic.Int64 // no message is sent that is due from then on
	Planned atomic.Int64 // messages that have a slot
	_       [5]int64

	// Written by the guest.
	Sent      atomic.Int64 // messages
	Done      atomic.Int64 // 1 once it sends no more
	MakeNanos atomic.Int64 // CPU time of the thread outside the log
	_         [5]int64
}

// Slot is one message.
type Slot struct {
	Due   int64        // since Header.Base; 0 in a closed loop
	Sent  int64        // a time below Header.Sent; before that, the size of the body where sizes vary
	Acked atomic.Int64 // 0: no response yet; negated for a failure
	Queue int32        // counted over all topics
	Late  int32        // nanoseconds by which the thread overslept Due, or Delayed
}

// Delayed in Slot.Late marks a message that had to wait for a full window.
const Delayed = -1

const (
	headerBytes = int(unsafe.Sizeof(Header{}))
	slotBytes   = int(unsafe.Sizeof(Slot{}))
)

// Ring has the messages of one thread.
type Ring struct {
	*Header
	slots []Slot
	file  *os.File
	mem   mmap.MMap
}

// New makes a ring. slots is a power of two.
func New(slots int) (*Ring, error) {
	f, err := memoryFile()
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(int64(headerBytes + slots*slotBytes)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return mapped(f)
}

// Open maps the ring of another process.
func Open(path string) (*Ring, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return mapped(f)
}

func mapped(f *os.File) (*Ring, error) {
	mem, err := mmap.Map(f, mmap.RDWR, 0)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r := &Ring{
		Header: (*Header)(unsafe.Pointer(&mem[0])),
		slots:  unsafe.Slice((*Slot)(unsafe.Pointer(&mem[headerBytes])), (len(mem)-headerBytes)/slotBytes),
		file:   f,
		mem:    mem,
	}
	for i := range r.slots {
		r.slots[i].Acked.Store(0) // takes the page faults before the load
	}
	return r, nil
}

// Path returns the argument of [Open].
func (r *Ring) Path() string { return r.file.Name() }

// Len returns the number of slots.
func (r *Ring) Len() int64 { return int64(len(r.slots)) }

// At returns the slot of the thread's n-th message.
func (r *Ring) At(n int64) *Slot { return &r.slots[n&(r.Len()-1)] }

// Close unmaps the ring.
func (r *Ring) Close() error { return errors.Join(r.mem.Unmap(), r.file.Close()) }

// Load is the load of one thread. Its n-th message has the sequence n × Threads + Thread.
type Load struct {
	Thread, Threads int
	Window          int  // most messages in flight
	Paced           bool // messages have due times
	Tags, Keys      bool // properties, for a log that has them
	Bodies          Bodies
}

// Bodies is the material of a ledger.Payload.
type Bodies struct {
	RunID  uint64
	Size   int
	Random int // bytes of a body that are from Pad
	Pieces int // of Pad
	Pad    []byte
}

// Vary reports whether it is the material of a ledger.Sized instead. Size and Random then describe the largest body.
func (b Bodies) Vary() bool { return b.Pieces == 0 }

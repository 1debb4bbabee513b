package client

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// uniqueIDs makes the unique keys of messages: address (4 bytes, or 16), process id (2), a random
// number in place of Java's class loader hash (4), milliseconds since the month began (4) and a
// counter (2), in upper-case hexadecimal (org.apache.rocketmq.common.message.MessageClientIDSetter).
//
// Safe for concurrent use; unique per process as long as no more than 65536 are made in a millisecond.
type uniqueIDs struct {
	fixed   []byte // address, process id and random number, in hexadecimal
	blank   string // as long as a key
	bare    []byte // the properties of a message that sets none, with blank as its key
	counter atomic.Uint32
	month   atomic.Pointer[monthSpan]
	mu      sync.Mutex // serializes changes of month
}

// monthSpan is one calendar month: start belongs to it, and end does not.
type monthSpan struct{ start, end time.Time }

func newUniqueIDs(ip netip.Addr) *uniqueIDs {
	raw := ip.AsSlice()
	raw = binary.BigEndian.AppendUint16(raw, uint16(os.Getpid()))
	var r [4]byte
	_, _ = rand.Read(r[:]) // never fails: it ends the process instead
	raw = append(raw, r[:]...)
	fixed := strings.ToUpper(hex.EncodeToString(raw))
	u := &uniqueIDs{fixed: []byte(fixed), blank: fixed + "000000000000"}
	u.bare, _ = new(Message).appendProperties(nil, u.blank) // they are far below the limit
	return u
}

// next returns a new unique key for a message made at now.
func (u *uniqueIDs) next(now time.Time) string {
	run := u.reserve(now, 1)
	return u.join([]keyTail{u.nextTail(&run)})
}

// keyTail is the part in which the keys of a process differ: time and counter.
type keyTail [12]byte

// join returns the keys with these tails, back to back.
func (u *uniqueIDs) join(tails []keyTail) string {
	var keys strings.Builder
	keys.Grow(len(tails) * len(u.blank))
	for i := range tails {
		keys.Write(u.fixed)
		keys.Write(tails[i][:])
	}
	return keys.String()
}

// keyRun is keys with one time and consecutive counters, so that the messages of a batch need not each read the clock.
type keyRun struct {
	millis     [8]byte // in hexadecimal
	next       uint16
	left, size int
}

// maxKeyRun bounds a run. Runs grow with their batch, since unused counters are lost.
const maxKeyRun = 64

func (u *uniqueIDs) reserve(now time.Time, n int) keyRun {
	m := u.month.Load()
	if m == nil || !now.Before(m.end) || now.Before(m.start) {
		m = u.turn(now)
	}
	run := keyRun{next: uint16(u.counter.Add(uint32(n)) - uint32(n) + 1), left: n, size: n}
	millis := uint32(now.Sub(m.start).Milliseconds())
	for i := range run.millis {
		run.millis[i] = upperHex[millis>>(28-4*i)&15]
	}
	return run
}

// nextTail returns the tail of the next key of run, and begins a new run if that one is used up.
func (u *uniqueIDs) nextTail(run *keyRun) (tail keyTail) {
	if run.left == 0 {
		*run = u.reserve(time.Now(), min(2*run.size+1, maxKeyRun))
	}
	n := run.next
	run.next++
	run.left--
	*(*[8]byte)(tail[:]) = run.millis
	binary.BigEndian.PutUint32(tail[8:], uint32(upperHex[n>>12])<<24|uint32(upperHex[n>>8&15])<<16|
		uint32(upperHex[n>>4&15])<<8|uint32(upperHex[n&15]))
	return tail
}

const upperHex = "0123456789ABCDEF"

// turn makes the month of now the current one.
func (u *uniqueIDs) turn(now time.Time) *monthSpan {
	u.mu.Lock()
	defer u.mu.Unlock()
	start := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, now.Location())
	m := &monthSpan{start, start.AddDate(0, 1, 0)}
	u.month.Store(m)
	return m
}

// UniqueKeyTime returns the time in a unique key, to the millisecond. The key has only the time since the month
// began, so the result is the latest such time before now. It returns an error if key is not a unique key.
func UniqueKeyTime(key string, now time.Time) (time.Time, error) {
	if len(key) != 32 && len(key) != 56 {
		return time.Time{}, fmt.Errorf("%q is no unique key: it has %d characters instead of 32 or 56", key, len(key))
	}
	millis := key[len(key)-12 : len(key)-4] // the counter follows
	b, err := hex.DecodeString(strings.ToLower(millis))
	if err != nil {
		return time.Time{}, fmt.Errorf("%q is no unique key: %w", key, err)
	}

	since := time.Duration(binary.BigEndian.Uint32(b)) * time.Millisecond
	start := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, now.Location())
	if t := start.Add(since); !t.After(now) {
		return t, nil
	}
	return start.AddDate(0, -1, 0).Add(since), nil
}

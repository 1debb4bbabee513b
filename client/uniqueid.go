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

	"rmq/message"
)

// uniqueIDs makes the unique keys of messages: address (4 bytes, or 16), process id (2), a random
// number in place of Java's class loader hash (4), milliseconds since the month began (4) and a
// counter (2), in upper-case hexadecimal (org.apache.rocketmq.common.message.MessageClientIDSetter).
//
// Safe for concurrent use; unique per process as long as no more than 65536 are made in a millisecond.
type uniqueIDs struct {
	fixed   []byte // address, process id and random number, in hexadecimal
	added   int    // bytes of the properties that a batch leaves to message.BatchKeys, for each message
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
	blank := message.BatchKeys{First: []byte(fixed + strings.Repeat("0", keyTailDigits)), NoWait: true}
	return &uniqueIDs{fixed: []byte(fixed), added: len(blank.AppendProperties(nil, 0, nil))}
}

// next returns a new unique key for a message made at now.
func (u *uniqueIDs) next(now time.Time) string {
	var room [maxKeyBytes]byte
	return string(u.reserve(room[:0], now, 1))
}

// maxKeyBytes is the length of a key with an IPv6 address.
const maxKeyBytes = 56

// reserve appends the first of n keys with one time and consecutive counters, as [message.BatchKeys] derives them.
func (u *uniqueIDs) reserve(dst []byte, now time.Time, n int) []byte {
	m := u.month.Load()
	if m == nil || !now.Before(m.end) || now.Before(m.start) {
		m = u.turn(now)
	}
	counter := uint16(u.counter.Add(uint32(n)) - uint32(n) + 1)
	tail := uint64(uint32(now.Sub(m.start).Milliseconds()))<<16 | uint64(counter)
	dst = append(dst, u.fixed...)
	for shift := 4 * (keyTailDigits - 1); shift >= 0; shift -= 4 {
		dst = append(dst, upperHex[tail>>shift&15])
	}
	return dst
}

// keyTailDigits have the time and the counter.
const keyTailDigits = 12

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

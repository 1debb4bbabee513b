package lite

import (
	"slices"
	"strconv"
	"time"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/message"
)

// The leader decides when lite topics have expired, and appends a record to the log: "delete those whose last message
// is before this offset". Every index applies the record at its place among the messages. So all nodes agree on which
// lite topics exist, whatever their clocks do.

// expiry is such a record.
type expiry struct {
	stamp
	horizon int64 // lite topics whose last message is before this offset are deleted
}

// moment records the end of the queue at one time.
type moment struct {
	at   time.Time
	next int64
}

const (
	// A lite topic is deleted late by up to 1/expirySteps of its expiration. Each deletion passes over all entries.
	expirySteps = 32
	// expiryCost is the cost of that pass for one entry, in bytes of the log that a start could read meanwhile.
	expiryCost = 16
)

// nextExpiry reads the first expiry that is not applied yet. It returns nil if there is none.
func (x *Index) nextExpiry() (*expiry, error) {
	low, high, _ := x.o.Store.QueueRange(x.o.Topic, format.ExpiryQueue)
	for x.expiries < high {
		var r engine.ReadResult
		err := x.o.Store.Read(&r, &engine.ReadQuery{
			Topic:    x.o.Topic,
			QueueID:  format.ExpiryQueue,
			Offset:   x.expiries,
			MaxCount: 1,
			MaxBytes: batchBytes,
		})
		var e *expiry
		r.Each(func(rec []byte) {
			e = decodeExpiry(rec)
		})
		r.Release()
		if e != nil || err != nil {
			return e, err
		}

		// Retention has removed the record, or it is damaged. The next one has a later horizon.
		x.mu.Lock()
		x.expiries = max(x.expiries+1, low)
		x.mu.Unlock()
	}
	return nil, nil
}

// decodeExpiry parses a record of format.ExpiryQueue. It returns nil if the record is damaged.
func decodeExpiry(rec []byte) *expiry {
	var m message.Record
	if message.ParseRecord(rec, &m) != nil {
		return nil
	}
	horizon, err := strconv.ParseInt(string(m.Body), 10, 64)
	if err != nil {
		return nil
	}
	return &expiry{
		stamp: stamp{
			queue:  format.ExpiryQueue,
			offset: m.QueueOffset,
			pos:    m.PhysicalOffset,
			stored: m.StoreTimestamp,
		},
		horizon: horizon,
	}
}

// expire applies an expiry.
func (x *Index) expire(e *expiry) {
	x.unsaved += int64(x.table.n)*expiryCost + 1
	x.mu.Lock()
	defer x.mu.Unlock()
	x.table.dropBefore(e.horizon)
	x.expiries = e.offset + 1
	x.newest = e.stamp
}

// expireIfDue appends an expiry if lite topics have had no message for too long.
// It measures the time that has passed in this process. With the times in messages, a clock that jumps ahead would
// delete everything.
func (x *Index) expireIfDue() {
	expiration := x.o.Expiration()
	if expiration <= 0 {
		x.timeline = nil
		return
	}

	now := x.o.Clock()
	n := len(x.timeline)
	if n > 0 && now.Sub(x.timeline[n-1].at) < expiration/expirySteps {
		return
	}
	x.timeline = append(x.timeline, moment{now, x.next})
	young := slices.IndexFunc(x.timeline, func(m moment) bool {
		return now.Sub(m.at) < expiration
	})
	if young == 0 {
		return
	}

	// The newest old moment stays, in case the append fails or another node leads.
	x.timeline = x.timeline[young-1:]
	horizon := x.timeline[0].next
	for e := range x.table.all() {
		if e.last < horizon {
			x.o.Append(strconv.AppendInt(nil, horizon, 10))
			return
		}
	}
}

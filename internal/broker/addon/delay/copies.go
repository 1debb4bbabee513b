package delay

import (
	"bytes"
	"context"

	"rmq/engine"
	"rmq/internal/disk/format"
	"rmq/message"
)

// Progress is saved at intervals, so a new term begins with messages that an earlier one has delivered. Their copies are
// the evidence. A level is delivered in order, so its search ends at the first message without a copy, and later deliveries
// cost nothing. A copy that cannot be read counts as missing: the message then comes twice, and is not lost.

// copySearch is the search for the earlier deliveries of one level.
type copySearch struct {
	over bool
	pos  int64                      // of the last waiting record that was looked for
	next map[engine.QueueName]int64 // the offset after the last copy that was found in a queue
}

// hostSlack is the difference in size between two copies if the address of one broker is IPv4 and that of the other IPv6.
const hostSlack = 12

// origin is the place and the store time of a waiting record.
type origin struct{ pos, stored int64 }

func originOf(rec []byte) origin {
	var m message.Record
	_ = message.ParseRecord(rec, &m) // one that is corrupt is not delivered
	return origin{m.PhysicalOffset, m.StoreTimestamp}
}

// hasCopy reports whether the destination of a waiting record has the record encoded already.
func (s *ScheduleService) hasCopy(ctx context.Context, level int, waiting origin, encoded []byte) bool {
	search := &s.searches[level]
	if waiting.pos < search.pos {
		*search = copySearch{} // this message could not be read in its turn, and later ones have passed it
	}
	var want message.Record
	if search.over || message.ParseRecord(encoded, &want) != nil {
		return false
	}
	search.pos = waiting.pos
	if search.next == nil {
		search.next = map[engine.QueueName]int64{}
		search.over = s.store.WaitDispatchedPos(ctx, s.store.Max()) != nil
	}

	// A copy follows its original in the log, so the search needs the bucket only if the original came from there.
	store := s.local
	if waiting.pos < store.Min() {
		store = s.store
	}
	queue := engine.QueueName{Topic: string(want.Topic), ID: want.QueueID}
	offset, known := search.next[queue]
	var err error
	if !known {
		offset, err = store.OffsetByTime(queue.Topic, queue.ID, s.earliestCopy(level, waiting), engine.LowerBound)
	}
	for err == nil && !search.over && ctx.Err() == nil {
		var entries []format.CQEntry
		if entries, err = store.Entries(queue.Topic, queue.ID, offset, DeliverBatch); len(entries) == 0 {
			break
		}
		for _, e := range entries {
			offset++
			fits := e.Offset > waiting.pos && max(e.Size-want.Size, want.Size-e.Size) <= hostSlack
			if fits && s.isCopyAt(e.Offset, &want) {
				search.next[queue] = offset
				return true
			}
		}
	}
	*search = copySearch{over: true, pos: waiting.pos}
	return false
}

// earliestCopy returns the earliest store time that a copy of a waiting record can have.
func (s *ScheduleService) earliestCopy(level int, waiting origin) int64 {
	if s.clockSteps().LastBack() != 0 {
		return waiting.stored
	}
	return waiting.stored + s.delays[level].Milliseconds()
}

// isCopyAt reports whether the record at pos is the message want.
func (s *ScheduleService) isCopyAt(pos int64, want *message.Record) (same bool) {
	found, _ := s.store.Lookup(pos) // after an error it is empty
	defer found.Release()
	found.Each(func(rec []byte) {
		var got message.Record
		same = message.ParseRecord(rec, &got) == nil && sameMessage(&got, want)
	})
	return same
}

// sameMessage ignores what a store stamps into a record. Without an id, equal records may be two messages.
func sameMessage(a, b *message.Record) bool {
	unstamped := func(r *message.Record) []byte {
		return message.AppendPropertiesWithout([]byte(nil), r.Properties, message.PropCRC)
	}
	return len(a.Properties.Get(message.PropUniqKey)) > 0 &&
		a.BornTimestamp == b.BornTimestamp &&
		a.ReconsumeTimes == b.ReconsumeTimes &&
		a.Flag == b.Flag &&
		bytes.Equal(a.Body, b.Body) &&
		bytes.Equal(unstamped(a), unstamped(b))
}

package storetool

import (
	"cmp"
	"context"
	"time"

	"rmq/message"
)

// Scan calls f, in log order, with each sound record that was stored at or after from and before to. A zero time sets no
// limit. The record is valid until f returns.
//
// It reads the log alone, and only the segments that can have such records. A broker may be running: the scan ends where
// the log ended at the call. skippedBytes is the length of the corrupt or missing ranges that it has passed over.
//
// Errors: those of [Open] and f, and [io/fs.ErrNotExist] if retention has overtaken the scan.
func Scan(ctx context.Context, o Options, from, to time.Time, f func(*message.Record) error) (skippedBytes int64, err error) {
	s, err := openLog(o)
	if err != nil {
		return 0, err
	}
	size, err := s.Bytes()
	if err := cmp.Or(s.tooNew(), err); err != nil {
		return 0, err
	}
	written := s.low() + size
	wanted := period{from, to}
	part := s.partWith(wanted, span{s.begin(), written})

	var batch message.InnerBatch
	t, err := s.walk(ctx, part.from, visitor{
		damaged: func(d damage) error {
			// A broker has written on while the end was read, or Apache's has truncated the log without erasing the rest.
			if d.to >= written || s.staleAfter(d, d.from) {
				return errStop
			}
			skippedBytes += d.to - d.from
			return nil
		},
		record: func(pos int64, _ []byte, r *message.Record) error {
			switch {
			case pos >= part.to:
				return errStop
			case wanted.beginsAfter(r.StoreTimestamp), wanted.endsBy(r.StoreTimestamp):
				return nil
			case r.IsFiller():
				skippedBytes += int64(r.Size)
				return nil
			}
			return batch.Each(r, f)
		},
	})
	// An incomplete write at the end is no corruption, unless the broker had it on disk.
	if part.to == written {
		skippedBytes += max(0, s.promised()-t.end)
	}
	return skippedBytes, cmp.Or(err, s.disk.err())
}

// period is a range of store times. A zero time sets no limit.
type period struct{ from, to time.Time }

func (p period) beginsAfter(millis int64) bool {
	return !p.from.IsZero() && millis < p.from.UnixMilli()
}

func (p period) endsBy(millis int64) bool {
	return !p.to.IsZero() && millis >= p.to.UnixMilli()
}

// partWith narrows log to the segments that can have records of p, by the first record of each. It is no binary search,
// because the clock may have been set back.
func (s *Store) partWith(p period, log span) span {
	if p == (period{}) {
		return log
	}
	part := log
	allEarlier := true
	for _, seg := range s.segments {
		start := max(seg.start, log.from)
		if start >= log.to {
			break
		}
		var earlier, later bool
		s.recordFrom(start, func(r *message.Record) {
			earlier = p.beginsAfter(r.StoreTimestamp)
			later = p.endsBy(r.StoreTimestamp)
		})
		allEarlier = allEarlier && earlier
		if allEarlier {
			part.from = start
		}
		if later {
			part.to = min(part.to, start)
		} else {
			part.to = log.to
		}
	}
	return part
}

package timer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"rmq/engine"
	"rmq/internal/disk/evidence"
	"rmq/message"
)

// gap is a range [From, To) of the queue that could not be read. It has left the index, so that all other messages go on.
// Once its records can be read, those that wait are written to the end of the queue again.
type gap struct {
	From  int64    `json:"from"`
	To    int64    `json:"to"`
	First [2]int64 `json:"first"` // the entries before it were delivered; never: the gap is closed
}

// Values of gap.First for which all records wait.
var (
	unseen = entry{}       // State.Waiting does not count them yet
	anyDue = entry{key: 1} // it does
)

func (g gap) first() entry { return entry{key: g.First[0], offset: g.First[1]} }

// open reports whether messages may wait in g. A closed gap hides the originals until low has passed them.
func (g gap) open() bool { return g.first() != never }

// gapState is the part of a [State] with gaps. Low and First of that State lag behind those here, so that a broker which
// knows no gaps repeats messages instead of losing them.
type gapState struct {
	Low     int64            `json:"low"`
	First   [2]int64         `json:"first"`
	Ranges  []gap            `json:"ranges"`
	Recalls map[string]int64 `json:"recalls,omitempty"` // see Service.unmatched
}

// maxUnmatched bounds the recalls that are kept for the messages in gaps.
const maxUnmatched = 10_000

// noteGaps puts the gaps into the state, whose Low and First are current. s.mu must be held.
func (s *Service) noteGaps() {
	st := &s.state
	st.Gaps = nil
	if len(s.gaps) == 0 && len(s.unmatched) == 0 {
		return
	}
	st.Gaps = &gapState{Low: st.Low, First: st.First, Ranges: slices.Clone(s.gaps), Recalls: maps.Clone(s.unmatched)}
	for _, g := range s.gaps {
		if g.open() {
			st.Low = min(st.Low, g.From)
		}
		if g.first().before(st.first()) {
			st.First = g.First
		}
	}
}

// loadGaps is the reverse of noteGaps, for a queue that ends at high.
func (s *Service) loadGaps(st *State, high int64) {
	s.gaps = nil
	s.unmatched = map[string]int64{}
	s.retryAt = time.Time{}
	if saved := st.Gaps; saved != nil {
		st.Low = saved.Low
		st.First = saved.First
		maps.Copy(s.unmatched, saved.Recalls)
		for _, g := range saved.Ranges {
			s.setGap(g.From, min(g.To, high), g.first())
		}
	}
	for _, offset := range st.Late {
		s.setGap(offset, min(offset+1, high), anyDue)
	}
}

// setGap makes [from, to) a gap, in place of those that were there.
func (s *Service) setGap(from, to int64, first entry) {
	if from >= to {
		return
	}
	var all []gap
	add := func(g gap) {
		switch n := len(all); {
		case g.From >= g.To:
		case n > 0 && all[n-1].To == g.From && all[n-1].First == g.First:
			all[n-1].To = g.To
		default:
			all = append(all, g)
		}
	}
	for _, g := range s.gaps {
		add(gap{g.From, min(g.To, from), g.First})
	}
	add(gap{from, to, [2]int64{first.key, first.offset}})
	for _, g := range s.gaps {
		add(gap{max(g.From, to), g.To, g.First})
	}
	s.gaps = all
	s.regapped = true
}

// nextGap returns the first gap that ends after an offset, or one beyond all offsets.
func (s *Service) nextGap(offset int64) gap {
	i := sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].To > offset })
	if i == len(s.gaps) {
		return gap{From: math.MaxInt64, To: math.MaxInt64}
	}
	return s.gaps[i]
}

// elsewhere reports whether an entry of the index no longer counts: it was written again, or is in a gap.
func (s *Service) elsewhere(e entry) bool {
	return e.offset < s.low || e.offset >= s.nextGap(e.offset).From
}

// waitsInGap reports whether any gap is open.
func (s *Service) waitsInGap() bool {
	return slices.ContainsFunc(s.gaps, gap.open)
}

// nextKnown returns the end of the unreadable records from an offset on, end at most.
func (s *Service) nextKnown(from, end int64) int64 {
	return evidence.NextKnown(from, end, func(offset int64) bool {
		_, err := s.readEach(offset, 1, func(int64, []byte) {})
		return evidence.Of(err) != evidence.Unknown
	})
}

// gapEnd returns the end of the gap that a failed read at an offset before s.read opens.
func (s *Service) gapEnd(from int64) int64 {
	return s.nextKnown(from, min(s.nextGap(from).From, s.read))
}

// postpone opens a gap whose entries wait from first on.
func (s *Service) postpone(from, to int64, first entry, why error) {
	s.setGap(from, to, first)
	if first.before(s.first) {
		s.setGap(from, min(to, s.before), s.first)
	}
	s.warnOfGap(from, to, why)
}

func (s *Service) warnOfGap(from, to int64, why error) {
	if s.complain.Due("gap") {
		s.o.Logger.Warn("timed messages cannot be read: they wait, and the others are delivered", "offset", from, "records", to-from, "err", why)
	}
}

// retryGaps closes the gaps as far as they can be read now. It reports whether it has closed any part.
func (s *Service) retryGaps(ctx context.Context) (closed bool, err error) {
	if !s.waitsInGap() || s.o.Clock().Before(s.retryAt) {
		return false, nil
	}
	began := s.o.Clock()
	for _, g := range slices.Clone(s.gaps) {
		for at := g.From; g.open() && at < g.To && err == nil; {
			var ok bool
			at, ok, err = s.closeGap(ctx, g, at)
			closed = closed || ok
			err = cmp.Or(err, ctx.Err())
		}
	}
	now := s.o.Clock()
	s.retryAt = now.Add(evidence.Backoff(now.Sub(began)))
	return closed, err
}

// closeGap writes the waiting messages of one read of g again, and returns the offset at which to continue.
func (s *Service) closeGap(ctx context.Context, g gap, at int64) (next int64, closed bool, err error) {
	var moves []*move
	next, err = s.readEach(at, g.To-at, func(offset int64, rec []byte) {
		var m message.Record
		if err := message.ParseRecord(rec, &m); err != nil {
			s.o.Skipped(offset, err)
			return
		}
		tag := m.Properties.TimerTag()
		e := entryOf(tag, offset)
		if _, done := s.done[m.PhysicalOffset]; done || e.before(g.first()) || rolled(m.StoreTimestamp, tag, s.apache) {
			return
		}
		if g.first() == unseen {
			s.count(topicOf(&m), Count{In: 1})
		}
		if e.recall() {
			// The copy of its message may be delivered before the copy of the recall is read.
			s.keepRecall(string(m.Properties.Get(message.PropTimerRecall)), firstDue(&m, e))
		}
		moves = s.appendCopy(moves, &m, e)
	})
	switch evidence.Of(err) {
	case evidence.Unknown:
		next = s.nextKnown(at, g.To)
		s.warnOfGap(at, next, err)
		return next, false, nil
	case evidence.Gone:
		s.o.Skipped(at, err)
	case evidence.Here:
	}

	written := map[int64]struct{}{}
	if err := s.putCopies(ctx, moves, written); err != nil {
		return at, false, err
	}
	for pos := range written {
		delete(s.done, pos)
	}
	s.setGap(at, next, never)
	return next, true, nil
}

// keepRecall keeps a recall whose message may be in a gap.
func (s *Service) keepRecall(key string, due int64) {
	if len(s.unmatched) < maxUnmatched && s.waitsInGap() {
		s.unmatched[key] = due
	}
}

// goneError is about consecutive records that are proven gone.
type goneError struct {
	count int64
	why   string
}

func (e goneError) Error() string { return "the record is corrupt or gone: " + e.why }

// Count returns the number of records.
func (e goneError) Count() int64 { return e.count }

// readEach calls f with up to count consecutive records from an offset on, and returns the offset after them. If the
// error is [evidence.Gone], it returns the offset after the records that are gone.
func (s *Service) readEach(at, count int64, f func(offset int64, rec []byte)) (next int64, err error) {
	var r engine.ReadResult
	defer r.Release()
	err = s.o.Read(&r, &engine.ReadQuery{
		Topic:       message.TopicTimer,
		Offset:      at,
		MaxCount:    int(min(count, readBatch)),
		MaxBytes:    readBytes,
		Consecutive: true,
	})
	switch {
	case r.Count() > 0:
		r.Each(func(rec []byte) {
			f(at, rec)
			at++
		})
		return at, nil
	case err == nil && r.NextOffset > at:
		next = min(r.NextOffset, at+count)
		return next, evidence.Proven(goneError{next - at, r.Status.String()})
	}
	return at, fmt.Errorf("%w: %w", errUnreadable, cmp.Or(err, errors.New(r.Status.String())))
}

var errUnreadable = errors.New("cannot read the record")

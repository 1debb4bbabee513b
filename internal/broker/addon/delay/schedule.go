package delay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/clockstep"
	"rmq/internal/base/run"
	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/evidence"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// ScheduleService delivers messages with a delay level. They wait in [message.TopicSchedule], in the
// queue of their level. When they are due, it stores them again in their own topic and queue
// (org.apache.rocketmq.broker.schedule.ScheduleMessageService). Order within a level is kept, except for messages
// that cannot be read, see [span]. Deliveries since the last save of the progress are found again, see [copySearch].
//
// It runs on a master only, see [ScheduleService.SetMaster]. Goroutine: schedule.
type ScheduleService struct {
	store         msgstore.Backend
	local         msgstore.Backend // without the bucket
	meta          tables.MetaLog
	clock         func() time.Time
	storeClock    func() time.Time
	clockSteps    func() clockstep.Steps
	conf          func() *conf.Config
	host          netip.AddrPort // of this broker, in records
	log           *slog.Logger
	version       func() int64                                 // the epoch that data versions carry
	period        func(configured time.Duration) time.Duration // of saves
	delays        []time.Duration                              // of level i+1
	arrived       chan struct{}
	deleted       func(r *message.Record) bool                                  // reports whether the topic of a message was deleted
	undeliverable func(topic string, queue int, offset, count int64, err error) // reports messages that are given up
	home          func(topic string, queue int32) int32                         // see timer.Options

	seen     [][]arrival  // of level i+1, for the goroutine that delivers
	stalls   []stall      // likewise
	heads    []head       // likewise
	searches []copySearch // likewise

	mu      sync.Mutex
	offsets []int64        // of level i+1: the first not delivered
	ahead   map[int][]span // by level, in order
	dirty   bool           // offsets have changed since the last save
	Data    protocol.DataVersion
	steps   int        // calls of finish
	group   *run.Group // while it runs
}

// Bounds of the service.
const (
	DeliverBatch = 64
	deliverBytes = 1 << 20
	deliverRetry = 100 * time.Millisecond
	warnPeriod   = time.Minute // between warnings about the same level
)

// arrival records a time by which all messages before an offset were stored.
type arrival struct {
	first, last time.Time // messages that were seen in between count as arrived at last
	end         int64     // the offset
}

// arrivalShare merges arrivals: those within a hundredth of the delay count as one.
const arrivalShare = 100

// note records the arrival of the messages of a level, and drops the entries of delivered ones. Store times cannot
// serve for this. They never go back, so they are in the future after the clock was set back, or under a new leader
// with a slower clock.
func (s *ScheduleService) note(level int, offset, high int64) {
	seen := s.seen[level]
	for len(seen) > 0 && seen[0].end <= offset {
		seen = seen[1:]
	}

	now := time.Now()
	switch n := len(seen); {
	case n > 0 && seen[n-1].end >= high:
		// No new messages.
	case n > 0 && now.Sub(seen[n-1].first) < s.delays[level]/arrivalShare:
		seen[n-1].last = now
		seen[n-1].end = high
	default:
		seen = append(seen, arrival{first: now, last: now, end: high})
	}
	s.seen[level] = seen
}

// delayed returns how long the message at an offset has waited on this node, at least.
func (s *ScheduleService) delayed(level int, offset int64) time.Duration {
	for _, a := range s.seen[level] {
		if offset < a.end {
			return time.Since(a.last)
		}
	}
	return 0
}

// delayOffsets is delayOffset.json.
type delayOffsets struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	OffsetTable map[string]int64     `json:"offsetTable"`
	// Apache and earlier releases ignore Ahead, and deliver those messages again.
	Ahead map[int][]span `json:"deliveredAhead,omitempty"`
}

func (s *ScheduleService) load() error {
	s.offsets = make([]int64, len(s.delays))
	s.ahead = map[int][]span{}
	return s.meta.Load(names.DelayOffsetName, s.adopt)
}

// adopt replaces the progress with that of a document. It does nothing while this node delivers.
func (s *ScheduleService) adopt(doc []byte) error {
	var f delayOffsets
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.group != nil {
		return nil
	}
	s.Data = f.DataVersion
	s.dirty = false
	clear(s.offsets)
	for level, offset := range f.OffsetTable {
		n, err := strconv.Atoi(level)
		if err == nil && n >= 1 && n <= len(s.offsets) {
			s.offsets[n-1] = offset
		}
	}
	for level := range s.offsets {
		s.setAhead(level, f.Ahead[level+1])
	}
	return nil
}

// Save saves the progress if there has been any.
func (s *ScheduleService) Save() error {
	s.mu.Lock()
	if !s.dirty {
		s.mu.Unlock()
		return nil
	}
	s.dirty = false
	b := s.encode()
	s.mu.Unlock()

	if err := s.meta.Save(names.DelayOffsetName, b); err != nil {
		s.mu.Lock()
		s.dirty = true
		s.mu.Unlock()
		return err
	}
	return nil
}

// encode returns the progress as a document. Called with mu held.
func (s *ScheduleService) encode() []byte {
	f := delayOffsets{DataVersion: s.Data, OffsetTable: map[string]int64{}, Ahead: s.ahead}
	for i, offset := range s.offsets {
		if offset > 0 {
			f.OffsetTable[strconv.Itoa(i+1)] = offset
		}
	}
	b, err := json.MarshalIndent(f, "", "\t")
	if err != nil {
		panic("BUG: delay offsets cannot be encoded: " + err.Error())
	}
	return b
}

// Text returns the document as it would be saved now.
func (s *ScheduleService) Text() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.encode()
}

// Progress returns, for each level from 1 on, the next queue offset to deliver and the end of the queue.
func (s *ScheduleService) Progress() map[int][2]int64 {
	s.mu.Lock()
	offsets := slices.Clone(s.offsets)
	s.mu.Unlock()

	out := map[int][2]int64{}
	for i, offset := range offsets {
		_, high, ok := s.store.QueueRange(message.TopicSchedule, int32(i))
		if ok && high > 0 {
			out[i+1] = [2]int64{offset, high}
		}
	}
	return out
}

// SetMaster starts or stops delivery. When it returns after false, nothing is delivered any more.
func (s *ScheduleService) SetMaster(master bool) {
	s.mu.Lock()
	group := s.group
	if (group != nil) == master {
		s.mu.Unlock()
		return
	}
	s.group = nil
	if master {
		group = run.New(context.Background(), "schedule")
		s.group = group
	}
	s.mu.Unlock()

	if master {
		for i := range s.delays {
			s.store.Watch(message.TopicSchedule, int32(i))
		}
		group.Go("deliver", s.deliver)
		return
	}

	// Wait without mu, which the goroutine needs to finish its work.
	for i := range s.delays {
		s.store.Unwatch(message.TopicSchedule, int32(i))
	}
	group.Cancel()
	if err := group.Wait(); err != nil {
		s.log.Error("the delivery of delayed messages ended with an error", "err", err)
	}
}

// Arrive is called for new records in the queues of the levels. It does not block.
func (s *ScheduleService) Arrive() {
	run.Wake(s.arrived)
}

// deliver delivers due messages until ctx ends. It sleeps until the next message is due, one arrives, or it is time to
// save.
func (s *ScheduleService) deliver(ctx context.Context) error {
	s.clamp()
	s.seen = make([][]arrival, len(s.delays))
	s.stalls = make([]stall, len(s.delays))
	s.heads = make([]head, len(s.delays))
	s.searches = make([]copySearch, len(s.delays))
	timer := time.NewTimer(0)
	defer timer.Stop()
	saved := s.clock()
	warned := make([]time.Time, len(s.delays)) // time of the last warning, by level

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-s.arrived:
		}

		// A level that fails is tried again soon, and does not stop the others.
		wait := nothingDue
		for level := range s.delays {
			next, err := s.deliverLevel(ctx, level)
			if ctx.Err() != nil {
				return nil
			}
			if err != nil {
				if now := s.clock(); now.Sub(warned[level]) >= warnPeriod {
					warned[level] = now
					s.log.Warn("a delayed message cannot be delivered yet, trying again", "level", level+1, "err", err)
				}
				next = min(next, deliverRetry)
			}
			wait = min(wait, next)
		}

		now := s.clock()
		save := s.period(s.conf().FlushDelayOffsets)
		if now.Sub(saved) >= save {
			saved = now
			if err := s.Save(); err != nil {
				s.log.Error("the progress of delayed messages cannot be saved, trying again", "err", err)
			}
		}
		untilSave := saved.Add(save).Sub(now)
		timer.Reset(max(min(wait, untilSave), time.Millisecond))
	}
}

// clamp moves progress that is beyond the end of its queue back to there.
func (s *ScheduleService) clamp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, offset := range s.offsets {
		_, high, _ := s.store.QueueRange(message.TopicSchedule, int32(i))
		if in := min(max(offset, 0), high); in != offset {
			s.log.Warn("delay offset corrected", "level", i+1, "was", offset, "is", in)
			s.offsets[i] = in
			s.dirty = true
		}
		spans := s.ahead[i+1]
		for j, done := range spans {
			spans[j] = span{min(done.From, high), min(done.To, high)}
			s.dirty = s.dirty || spans[j] != done
		}
		s.setAhead(i, spans)
	}
}

// nothingDue is the wait of a level without messages.
const nothingDue = time.Duration(1<<63 - 1)

// errRemoved is the reason for delayed messages before the start of their queue.
var errRemoved = errors.New("retention has removed it while it waited: raise fileReservedSize or fileReservedTime, or enlarge the disk")

// deliverRange delivers the due messages in [offset, end) of a level. It returns the offset of the first that still
// waits, and the time until that is due.
func (s *ScheduleService) deliverRange(ctx context.Context, level int, offset, end int64) (int64, time.Duration, error) {
	queue := int32(level)
	for offset < end && ctx.Err() == nil {
		if low, _, _ := s.store.QueueRange(message.TopicSchedule, queue); offset < low {
			low = min(low, end)
			s.undeliverable(message.TopicSchedule, level, offset, low-offset, errRemoved)
			s.finish(level, offset, low)
			offset = low
			continue
		}
		entries, err := s.store.Entries(message.TopicSchedule, queue, offset, int(min(end-offset, DeliverBatch)))
		if err != nil {
			return offset, deliverRetry, fmt.Errorf("%w at offset %d: %w", errUnreadable, offset, err)
		}

		// The queue entries of a level have the due time where others have the hash of a tag.
		due := 0
		next := nothingDue
		now := s.storeClock()
		for _, e := range entries {
			wait := time.UnixMilli(e.TagsHash).Sub(now)
			if wait > s.delays[level] {
				// A clock that was ahead has stored the message. Count its delay from when this node first saw it.
				wait = s.delays[level] - s.delayed(level, offset+int64(due))
			}
			if wait > 0 {
				next = wait
				break
			}
			due++
		}
		count := due
		if left, ok := s.headLeft(level, offset); ok && left > 0 {
			return offset, left, nil
		} else if ok && len(entries) > 0 && time.UnixMilli(entries[0].TagsHash).Sub(now) > time.Second {
			count = len(entries) // their times are by a clock that was ahead
		}
		if count == 0 {
			return offset, next, nil
		}
		if offset, err = s.deliverRun(ctx, level, offset, count, due); err != nil {
			return offset, deliverRetry, err
		}
	}
	return offset, nothingDue, nil
}

// Advance records that the messages of a level before an offset wait no more.
func (s *ScheduleService) Advance(level int, offset int64) {
	s.finish(level, 0, offset)
}

// read reads up to count consecutive messages. Without a message and an error, those before r.NextOffset are gone.
func (s *ScheduleService) read(r *engine.ReadResult, level int, offset int64, count int) error {
	err := s.store.Read(r, &engine.ReadQuery{
		Topic:       message.TopicSchedule,
		QueueID:     int32(level),
		Offset:      offset,
		MaxCount:    count,
		MaxBytes:    deliverBytes,
		Consecutive: true,
	})
	if r.Count() > 0 || err == nil && r.NextOffset > offset {
		return nil
	}
	return fmt.Errorf("%w at offset %d: %w", errUnreadable, offset, cmp.Or(err, errors.New(r.Status.String())))
}

// deliverRun stores up to count messages of a level again, from offset on. It returns the offset after those that wait
// no more. due is the number of those that are due by their queue entries.
func (s *ScheduleService) deliverRun(ctx context.Context, level int, offset int64, count, due int) (int64, error) {
	var r engine.ReadResult
	defer r.Release()
	if err := s.read(&r, level, offset, count); err != nil {
		return offset, err
	}
	if r.Count() == 0 {
		end := min(r.NextOffset, offset+int64(count))
		// The alert is raised where the records are given up.
		evidence.DropWaiting.Record(s.log, end-offset).Error("delayed messages are corrupt or gone",
			"level", level+1, "offset", offset, "why", r.Status)
		s.finish(level, offset, end)
		return end, nil
	}

	// A record that cannot be restored, or has its copy, keeps its place as an empty append, so that put moves the offset past it.
	var as []*engine.Append
	due = s.countDue(&r, level, offset, due)
	if due == 0 {
		return offset, nil
	}
	var origins []origin
	r.Each(func(rec []byte) {
		if len(as) == due {
			return
		}
		encoded, err := s.restore(rec)
		if err != nil {
			s.undeliverable(message.TopicSchedule, level, offset+int64(len(as)), 1, err)
			encoded = nil
		}
		as = append(as, &engine.Append{Record: encoded})
		origins = append(origins, originOf(rec))
	})
	r.Release() // the search reads the log too
	for i, a := range as {
		if a.Record != nil && s.hasCopy(ctx, level, origins[i], a.Record) {
			a.Record = nil
		}
	}
	if ctx.Err() != nil {
		return offset, ctx.Err() // the search was cut short
	}
	next, err := s.put(ctx, level, offset, as)
	if err != nil {
		s.searches[level] = copySearch{} // an append that has failed may be in the log all the same
	}
	s.finish(level, offset, next)
	background.Yield()
	return next, err
}

// put stores the appends that have a record, waits for them, and returns the offset of the first to try again.
func (s *ScheduleService) put(ctx context.Context, level int, offset int64, as []*engine.Append) (int64, error) {
	kept := slices.DeleteFunc(slices.Clone(as), func(a *engine.Append) bool {
		return a.Record == nil
	})
	n, err := msgstore.AppendAll(ctx, s.store, kept, reject.NeverStored)

	// Keep the order: the offset stops at the first record that has to be tried again.
	for _, a := range as {
		switch {
		case a.Record == nil:
		case n < len(kept) && a == kept[n]:
			return offset, err
		case a.Err == nil || reject.InLog(a.Err): // it is in the log, even if other nodes lack it
		case reject.NeverStored(a.Err):
			s.undeliverable(message.TopicSchedule, level, offset, 1, a.Err)
		default:
			return offset, a.Err
		}
		offset++
	}
	return offset, nil
}

// restore returns the record of a delayed message for its real topic and queue. Its properties stay as they are, the
// level among them, as in Apache. It returns nil if the topic was deleted meanwhile.
func (s *ScheduleService) restore(rec []byte) ([]byte, error) {
	var r message.Record
	if err := message.ParseRecord(rec, &r); err != nil {
		return nil, err
	}
	if s.deleted(&r) {
		return nil, nil
	}
	if topic := r.Properties.Get(message.PropRealTopic); string(topic) == names.TopicTransHalf {
		return nil, fmt.Errorf("record at %d goes to %s", r.PhysicalOffset, topic)
	}
	return timer.Restore(&r, s.host, s.home)
}

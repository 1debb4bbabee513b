package transaction

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/disk/evidence"
	"rmq/internal/disk/format"
	"rmq/message"
)

const (
	tick = time.Second
	// passLimit bounds one pass over the open half messages. The next pass continues where it has ended.
	passLimit = time.Minute
	// progressDelay is the lag of the saved progress. It must not cover records that a power cut or a promotion may
	// still take from the end of the log.
	progressDelay = 10 * time.Second
	// A half message that must wait is written again when it is so old, or when so many came after it. Then the next
	// master has little to read, and retention does not reach it.
	rewriteAge   = 10 * time.Minute
	rewriteCount = 1 << 20
)

// run loads the open transactions, and then checks those that are due until ctx ends.
func (s *Service) run(ctx context.Context, r *leadership) error {
	for !s.begun(ctx, r) {
		if !run.Sleep(ctx, tick, nil) {
			return nil
		}
	}
	close(r.ready)

	last := time.Now()
	retry := last
	for {
		o := s.o.Broker.Settings()
		untilPass := max(o.Interval-time.Since(last), time.Millisecond)
		select {
		case <-ctx.Done():
			s.save(r, 0)
			return nil
		case <-time.After(min(tick, untilPass)):
		}

		if began := time.Now(); !began.Before(retry) {
			s.load(ctx, r)
			retry = time.Now().Add(evidence.Backoff(time.Since(began)))
		}
		s.save(r, progressDelay)
		if time.Since(last) >= o.Interval {
			s.pass(ctx, r)
			last = time.Now()
		}
	}
}

// begun reports whether the transactions left open by the previous leader are loaded.
func (s *Service) begun(ctx context.Context, r *leadership) bool {
	err := s.begin(ctx, r)
	if err != nil && ctx.Err() == nil && s.complain.Due("begin") {
		s.o.Logger.Error("the transactions of before cannot be read yet, none ends until then", "err", err)
	}
	return err == nil
}

// save gives the broker the progress as it was delay ago.
func (s *Service) save(r *leadership, delay time.Duration) {
	// Read the ends in this order, so that half messages that arrive in between have their op records after ops.
	_, ops, _ := s.o.Store.QueueRange(OpTopic, 0)
	_, half, _ := s.o.Store.QueueRange(format.HalfTopic, 0)
	now := s.o.Clock()

	s.mu.Lock()
	last := r.marks[len(r.marks)-1]
	if delay > 0 && now.Sub(last.at) < tick {
		s.mu.Unlock()
		return
	}
	r.marks = append(r.marks, mark{
		at:   now,
		half: half,
		op:   ops,
		low:  r.low,
	})

	// The progress in format.HalfTopic comes from the newest mark that is old enough.
	low := r.marks[0].low
	for _, m := range r.marks {
		if now.Sub(m.at) >= delay {
			low = m.low
		}
	}
	// The next master needs the op records of all half messages from low on. They come after the newest mark whose
	// end of format.HalfTopic is not past low.
	for len(r.marks) > 1 && r.marks[1].half <= low {
		r.marks = r.marks[1:]
	}
	ops = r.marks[0].op
	s.mu.Unlock()

	s.o.Broker.SetProgress(format.HalfTopic, low)
	s.o.Broker.SetProgress(OpTopic, ops)
}

// fate is the action of a pass on a half message.
type fate int

const (
	wait     fate = iota // leave it alone
	rewrite              // write it again; it stays open
	postpone             // write it again, because no producer is online for its check
	ask                  // write it again, and send a check to its producer
	giveUp               // move it to format.GivenUpTopic
	drop                 // roll it back: its topic was deleted
)

// job is one half message that a pass writes again.
type job struct {
	fate  fate
	place place
	check Check
	rec   []byte        // the copy
	at    engine.Result // the place of the copy
}

// pass looks once at all half messages that are open when it begins.
func (s *Service) pass(ctx context.Context, r *leadership) {
	ctx, cancel := context.WithTimeout(ctx, passLimit)
	defer cancel()

	_, end, _ := s.o.Store.QueueRange(format.HalfTopic, 0)
	var jobs []*job
	flush := func() {
		s.do(ctx, r, jobs)
		jobs = nil
	}
	bytes := 0
	s.eachOpen(ctx, r, span{0, end}, func(half *message.Record) {
		j := s.look(ctx, r, half, end)
		if j == nil {
			return
		}
		jobs = append(jobs, j)
		bytes += len(j.rec)
		if len(jobs) >= readCount || bytes >= readBytes {
			flush()
			bytes = 0
		}
	})
	flush()
}

// look returns the job for an open half message, or nil if there is nothing to do now. The job holds the lock of the
// transaction.
func (s *Service) look(ctx context.Context, r *leadership, half *message.Record, end int64) *job {
	fate := s.fate(r, half, end)
	if fate == wait || s.inDoubt(r, half) {
		return nil
	}

	p := placeOf(half)
	if s.lock(noWait, r, p.first) != nil {
		return nil // it is being ended right now
	}
	// The transaction may have ended, or got a newer copy, before the lock was taken.
	if s.find(r, &p) || p.at != half.QueueOffset {
		s.unlock(r, p.first)
		return nil
	}

	if fate == drop {
		s.finish(r, p, true, func(c *Counts) {
			c.RolledBack++
		})
		s.unlock(r, p.first)
		return nil
	}

	// Do not check a transaction that was committed and only lacks its op record.
	if s.mayLackOpRecord(r, half) {
		committed, err := s.committed(ctx, half)
		if err != nil || committed {
			if committed {
				s.finish(r, p, true, func(*Counts) {})
			}
			s.unlock(r, p.first)
			return nil
		}
	}

	j := &job{fate: fate, place: p}
	if err := s.prepare(ctx, r, j, half); err != nil {
		s.unlock(r, p.first)
		if s.complain.Due("prepare") {
			s.o.Logger.Error("a transaction cannot be checked, the others are: it waits for its producer",
				"offset", p.at, "pos", half.PhysicalOffset, "err", err)
		}
		return nil
	}
	return j
}

// fate returns the action that is due for a half message. Unlike with Apache, its age alone is no reason to give it up:
// the clock of its producer may be wrong, or this broker may have been down.
func (s *Service) fate(r *leadership, half *message.Record, end int64) fate {
	o := s.o.Broker.Settings()
	known := s.known(r, half.QueueOffset)
	times := s.checks(r, half)
	limit := o.Timeout
	if own, ok := ownImmunity(half); ok {
		limit = own
	}

	due := times > 0 || half.Properties.Get(propUnasked) != nil || max(s.age(half)-s.stepped(r, half.QueueOffset), known) > limit
	old := end-half.QueueOffset > rewriteCount ||
		half.QueueOffset < s.urged.Load() ||
		max(s.since(half.StoreTimestamp), known) > rewriteAge

	switch {
	case s.deleted(half):
		return drop
	case times >= o.CheckMax:
		return giveUp
	case due && (o.CountUnasked || s.o.Online == nil || s.o.Online(half)):
		return ask
	case due && o.UnaskedMax > 0 && s.unasked(r, half) >= o.UnaskedMax:
		return giveUp
	case due:
		s.noProducer(string(half.Properties.Get(PropGroup)), errOffline)
		if old {
			return postpone
		}
	case old:
		return rewrite
	}
	return wait
}

var errOffline = errors.New("no producer of the producer group is online")

func (s *Service) noProducer(group string, err error) {
	if s.complain.Due(group) {
		s.o.Logger.Warn("no producer could be asked for the outcome of a transaction", "group", group, "err", err)
	}
}

// checks returns the number of checks of a transaction that count.
func (s *Service) checks(r *leadership, half *message.Record) int {
	times, _ := strconv.Atoi(string(half.Properties.Get(PropCheckTimes)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.lost[half.QueueOffset] {
		return times - 1
	}
	return times
}

// NotAsked takes back the check of the half message at an offset, which has reached no producer.
func (s *Service) NotAsked(offset int64) {
	_, end, _ := s.o.Store.QueueRange(format.HalfTopic, 0)
	counts := s.o.Broker.Settings().CountUnasked
	s.mu.Lock()
	defer s.mu.Unlock()
	// The newest copies may not be in the queue yet.
	if r := s.master; r != nil && !counts && offset < end+readCount && !r.has(offset) {
		r.lost[offset] = true
	}
}

// unasked returns the time for which a transaction has waited for a producer.
func (s *Service) unasked(r *leadership, half *message.Record) time.Duration {
	seconds, _ := number(half, propUnasked)
	// A master writes it again after rewriteAge, so in any longer time there was none.
	since := min(max(s.since(half.StoreTimestamp), s.known(r, half.QueueOffset)), rewriteAge+s.o.Broker.Settings().Interval)
	return time.Duration(seconds)*time.Second + since
}

// known returns a lower bound for the time that this master has had a half message. The store time of the message is no
// use: it may be in the future if the clock was set back.
func (s *Service) known(r *leadership, offset int64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(r.marks), func(i int) bool {
		return r.marks[i].half > offset
	})
	if i == len(r.marks) {
		return 0
	}
	return s.o.Clock().Sub(r.marks[i].at)
}

// stepped returns by how much the clock may have stepped forwards since this master has had a half message.
func (s *Service) stepped(r *leadership, offset int64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := sort.Search(len(r.marks), func(i int) bool {
		return r.marks[i].half > offset
	})
	before := r.marks[max(i-1, 0)].at
	if before.IsZero() {
		before = r.began
	}
	now := s.o.Clock()
	return max(now.Round(0).Sub(before)-now.Sub(before), 0).Round(time.Second)
}

// prepare builds the records of a job: the copy, and for a check the message that goes to the producer.
func (s *Service) prepare(ctx context.Context, r *leadership, j *job, half *message.Record) error {
	times := s.checks(r, half)
	if j.fate == ask {
		times++
	}
	m := s.copyOf(half, times)
	if j.fate == postpone {
		m.Properties = message.AppendProperty(m.Properties, propUnasked, strconv.Itoa(int(s.unasked(r, half).Seconds())))
	}
	_, queue, err := half.Properties.Destination()
	if err != nil {
		return err
	}
	if j.fate == giveUp {
		m.Topic = format.GivenUpTopic
		if err := s.o.Broker.MakeTopic(ctx, format.GivenUpTopic); err != nil {
			return err
		}
	}

	j.check = Check{
		Group:     string(half.Properties.Get(PropGroup)),
		UniqueKey: string(half.Properties.Get(message.PropUniqKey)),
	}
	j.rec, err = s.o.Broker.Encode(nil, &m)
	if err != nil || j.fate != ask {
		return err
	}

	// The producer gets the message with the topic and queue that it has sent it to.
	m.Topic = j.place.topic
	m.QueueID = queue
	m.V2 = len(j.place.topic) > message.MaxTopicBytesV1
	j.check.Record, err = s.o.Broker.Encode(nil, &m)
	return err
}

// copyOf returns a copy of a half message that was checked so many times, to be stored again.
func (s *Service) copyOf(half *message.Record, times int) message.Message {
	p := make(message.Properties, 0, len(half.Properties)+PropertyRoom)
	p = message.AppendPropertiesWithout(p, half.Properties, PropCheckTimes, PropPrepared, propFirst, propUnasked)
	p = message.AppendProperty(p, PropCheckTimes, strconv.Itoa(times))
	p = message.AppendProperty(p, propFirst, strconv.FormatInt(firstOf(half), 10))
	return message.Message{
		Topic:          format.HalfTopic,
		Flag:           half.Flag,
		SysFlag:        half.SysFlag,
		BornTimestamp:  half.BornTimestamp,
		BornHost:       message.Host(half.BornHost),
		ReconsumeTimes: half.ReconsumeTimes,
		Body:           half.Body,
		Properties:     p,
	}
}

// do writes the copies of jobs, sends their checks, and unlocks their transactions.
func (s *Service) do(ctx context.Context, r *leadership, jobs []*job) {
	recs := make([][]byte, len(jobs))
	for i, j := range jobs {
		recs[i] = j.rec
	}

	var stored []*job
	var old, given []place
	for i, a := range s.append(ctx, recs) {
		j := jobs[i]
		if s.failed(a) {
			if s.complain.Due("append") {
				s.o.Logger.Warn("a half message cannot be written again yet: its check is put off",
					"offset", j.place.at, "err", a.Err)
			}
			s.unlock(r, j.place.first)
			continue
		}
		stored = append(stored, j)
		j.at = a.Result
		if j.fate == giveUp {
			given = append(given, j.place)
		} else {
			old = append(old, j.place)
		}
	}

	// The copies are stored, so the old half messages can be finished. Only a transaction that is given up counts as
	// ended.
	s.retire(ctx, r, old, nil)
	s.retire(ctx, r, given, func(*Counts) {})
	for _, j := range stored {
		s.moveOn(r, j)
	}
}

// retire marks half messages as finished that have been written again elsewhere. It writes their op records before the
// transactions can end, because an outcome must leave no older copy open.
func (s *Service) retire(ctx context.Context, r *leadership, old []place, count func(*Counts)) {
	recs := make([][]byte, len(old))
	for i, p := range old {
		recs[i] = s.opRecord(nil, p.at)
	}
	for i, a := range s.append(ctx, recs) {
		needsOp := s.failed(a)
		s.finish(r, old[i], needsOp, count)
	}
}

// moveOn makes the copy the current half message and unlocks the transaction. It sends the check if one is due.
func (s *Service) moveOn(r *leadership, j *job) {
	if j.fate == giveUp {
		s.o.Logger.Warn("a transaction was checked too often, or has had no producer for fileReservedTime: "+
			"its message lies in "+format.GivenUpTopic+" now, "+
			"mqadmin resumeCheckHalfMessage has it checked again",
			"topic", j.place.topic, "msgId", j.check.UniqueKey, "pos", j.at.Pos)
		s.unlock(r, j.place.first)
		return
	}

	s.mu.Lock()
	r.moved[j.place.first] = j.at.QueueOffset
	s.mu.Unlock()
	// Unlock before the check is sent: its answer needs the lock.
	s.unlock(r, j.place.first)
	if j.fate != ask {
		return
	}

	c := &j.check
	c.Half = j.at.QueueOffset
	c.Pos = j.at.Pos
	message.StampRecord(c.Record, j.at.QueueOffset, j.at.Pos, j.at.StoreTime)
	if err := s.o.Broker.Ask(c); err != nil {
		s.NotAsked(c.Half)
		s.noProducer(c.Group, err)
	}
}

// Pending returns the ranges [from, to) of [format.HalfTopic] whose messages have no known outcome. The last range has no end.
func (s *Service) Pending(ctx context.Context) ([][2]int64, error) {
	r, err := s.currentLeadership(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	w := r.window
	w.done = slices.Clone(w.done)
	s.mu.Unlock()
	return w.openRanges(), nil
}

// Oldest returns the offset in [format.HalfTopic] before which all transactions have ended. A node that does not lead goes by the saved
// progress.
func (s *Service) Oldest() int64 {
	saved, _ := s.o.Broker.Progress(format.HalfTopic)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.master == nil {
		return saved
	}
	return s.master.low
}

// RewriteBefore has the next pass write the open half messages before an offset again, so that their segments can be deleted.
func (s *Service) RewriteBefore(offset int64) { s.urged.Store(offset) }

// IsOpen reports whether the transaction of the half message at pos still waits for its outcome.
func (s *Service) IsOpen(ctx context.Context, pos int64) (bool, error) {
	r, err := s.currentLeadership(ctx)
	if err != nil {
		return false, err
	}
	half, err := s.head(pos)
	if err != nil {
		return false, err
	}
	if string(half.Topic) != format.HalfTopic {
		return false, fmt.Errorf("%w: the message at %d is not a half message", ErrNotFound, pos)
	}
	if s.inDoubt(r, half) {
		return false, ErrBusy
	}
	p := placeOf(half)
	return !s.find(r, &p), nil
}

// Resume makes the service check a transaction again from the start, an open one or one that was given up. pos is the
// log position of its message.
func (s *Service) Resume(ctx context.Context, pos int64) error {
	r, err := s.currentLeadership(ctx)
	if err != nil {
		return err
	}

	half, err := s.head(pos)
	if err != nil {
		return err
	}
	topic := string(half.Topic)
	if topic != format.HalfTopic && topic != format.GivenUpTopic {
		return fmt.Errorf("%w: the message at %d is of topic %s", ErrNotFound, pos, topic)
	}
	if s.deleted(half) {
		return errDeleted
	}

	p := placeOf(half)
	if err := s.lock(ctx, r, p.first); err != nil {
		return err
	}
	defer s.unlock(r, p.first)

	done := s.find(r, &p)
	if string(half.Topic) == format.GivenUpTopic {
		// find has mistaken an offset of format.GivenUpTopic for one of format.HalfTopic, so its result does not count. Only an
		// earlier Resume can have left a half message.
		s.mu.Lock()
		_, open := r.moved[p.first]
		s.mu.Unlock()
		done = false
		if !open {
			p.at = -1
		}
	}
	if !done {
		if done, err = s.committed(ctx, half); err != nil {
			return err
		}
	}
	if done {
		return ErrEnded
	}

	// Store the copy before the old half message is finished: a crash in between leaves both, and loses neither.
	release, err := s.lookup(pos, half)
	defer release()
	if err != nil {
		return err
	}
	m := s.copyOf(half, 0)
	rec, err := s.o.Broker.Encode(nil, &m)
	if err != nil {
		return err
	}
	a := s.append(ctx, [][]byte{rec})[0]
	if s.failed(a) {
		return a.Err
	}
	if p.at >= 0 {
		s.retire(ctx, r, []place{p}, nil)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	r.moved[p.first] = a.Result.QueueOffset
	if p.at < 0 {
		s.of(p.topic).Half++
	}
	return nil
}

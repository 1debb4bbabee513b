package timer

import (
	"maps"
	"math"
	"time"

	"rmq/message"
)

// Count has the numbers of messages that began to wait (In) and that stopped waiting (Out). A message that was written
// again counts as both.
type Count struct{ In, Out int64 }

func (c Count) plus(d Count) Count {
	return Count{c.In + d.In, c.Out + d.Out}
}

// Progress reports the state of delivery for monitoring.
type Progress struct {
	Waiting map[string]int64 // messages, by the topic that they are for
	Totals  map[string]Count // by the same topic, since this node began to deliver
	InRate  float64          // messages a second that begin to wait
	OutRate float64          // messages a second that stop waiting
	Read    int64            // offset in the timer topic of the first record that has not been read yet
	Unread  int64            // records from Read on
	Late    time.Duration    // how long the first message has been due
}

// count adds n to the counts of a topic. Recalls, which have no topic, do not count.
func (s *Service) count(topic string, n Count) {
	if topic != "" {
		s.counted[topic] = s.counted[topic].plus(n)
	}
}

// sample computes the rates since the last sample, whose totals were last. It returns the present totals.
func (s *Service) sample(last Count) (total Count) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.totals {
		total = total.plus(n)
	}
	s.inRate = float64(total.In-last.In) / savePeriod.Seconds()
	s.outRate = float64(total.Out-last.Out) / savePeriod.Seconds()
	return total
}

// Near returns the number of messages that are in memory.
func (s *Service) Near() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.group == nil {
		return 0
	}
	return s.near
}

// Progress returns the figures of the delivery.
func (s *Service) Progress() Progress {
	_, high, _ := s.o.Store.QueueRange(message.TopicTimer, 0)
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.state.clone()
	for topic, n := range s.uncounted {
		now.wait(topic, n)
	}
	p := Progress{
		Waiting: now.Waiting,
		Totals:  maps.Clone(s.totals),
		InRate:  s.inRate,
		OutRate: s.outRate,
	}
	if s.group != nil {
		p.Read = s.taken
		p.Unread = max(high-s.taken, 0)
		p.Late = s.overdue
	}
	return p
}

// Pending returns the numbers of waiting messages by topic, and the ranges [from, to) of the timer queue that those do not
// cover. The last range has no end. Recalled and deleted messages count until they are due.
func (s *Service) Pending() (counted map[string]int64, uncounted [][2]int64) {
	st := s.State()
	if st.Gaps != nil {
		for _, g := range st.Gaps.Ranges {
			if g.first() == unseen {
				uncounted = append(uncounted, [2]int64{g.From, g.To})
			}
		}
	}
	return st.Waiting, append(uncounted, [2]int64{st.Read, math.MaxInt64})
}

// AheadBounds are the upper bounds of the buckets of [Service.Ahead]. An Apache broker uses the same.
var AheadBounds = [...]time.Duration{
	5 * time.Second,
	time.Minute,
	5 * time.Minute,
	15 * time.Minute,
	time.Hour,
	4 * time.Hour,
	8 * time.Hour,
	24 * time.Hour,
}

// aheadShare bounds the cost of [Service.Ahead]: it reads the queue for one hundredth of the time at most.
const aheadShare = 100

// Ahead returns the number of messages that are due within each of AheadBounds, but not within the bound before. With
// millions of waiting messages it counts them only at intervals. Messages that an Apache broker has stored count after
// they were written again.
func (s *Service) Ahead() [len(AheadBounds)]int64 {
	s.counting.Lock()
	defer s.counting.Unlock()

	began := time.Now()
	if began.Before(s.countNext) {
		return s.ahead
	}

	s.ahead = [len(AheadBounds)]int64{}
	st := s.State()
	now := s.o.Clock().UnixMilli()
	for at := st.Low; at < st.Read; {
		limit := int(min(chunkEntries, st.Read-at))
		entries, err := s.o.Store.Entries(message.TopicTimer, 0, at, limit)
		if err != nil || len(entries) == 0 {
			break // removed meanwhile
		}
		for _, e := range entries {
			// In this queue the hash of the tag is the due time.
			left := time.Duration(e.TagsHash-now) * time.Millisecond
			i := 0
			for i < len(AheadBounds) && left > AheadBounds[i] {
				i++
			}
			if e.TagsHash > now && i < len(AheadBounds) {
				s.ahead[i]++
			}
		}
		at += int64(len(entries))
	}

	s.countNext = time.Now().Add(time.Since(began) * aheadShare)
	return s.ahead
}

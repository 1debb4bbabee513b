package receive

import (
	"context"
	"fmt"
	"maps"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/base/run"
	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/disk/format"
	"rmq/internal/disk/topicdirs"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

// liteName is the table of the subscriptions to lite topics. It is kept in the log only.
const liteName = "liteSubscriptions"

const (
	// litePeriod is the time between two sweeps.
	litePeriod = time.Second
	// liteSilence is the time after which a silent client loses its subscriptions. Clients send theirs every 30 s.
	liteSilence = 3 * time.Minute
)

// liteTopics connects package lite to a broker. Every node keeps an index for each topic of the type LITE.
// The leader also delivers: package pop has the position of each group in each lite topic.
type liteTopics struct {
	svc      *Service
	subs     *lite.Subscriptions
	saver    tables.Saver
	stopping atomic.Bool

	// moving is held for writing from a subscription until its start offset is in force, and for reading while
	// messages are taken.
	moving sync.RWMutex

	parents atomic.Pointer[map[string]*liteParent] // replaced as a whole, under mu
	mu      sync.Mutex                             // held over the I/O of opening and removing an index
	version protocol.DataVersion                   // the version of the topic table that parents reflects
	closed  bool
	dirs    func() *topicdirs.Names // of the indexes

	summing sync.Mutex        // guards sums
	sums    map[string]lagSum // by group
}

// liteParent is a topic of the type LITE.
type liteParent struct {
	*lite.Index
	group *run.Group
}

func newLiteTopics(svc *Service) *liteTopics {
	s := &liteTopics{svc: svc, sums: map[string]lagSum{}}
	s.dirs = sync.OnceValue(s.readDirs)
	s.subs = lite.NewSubscriptions(svc.Clock, s.saver.Changed)
	s.saver = tables.Saver{
		Log:    svc.tables,
		Name:   liteName,
		Encode: s.subs.Encode,
		Delta:  s.subs.Changes,
	}
	s.parents.Store(&map[string]*liteParent{})
	return s
}

func (s *liteTopics) load() error {
	return s.svc.tables.Load(liteName, s.subs.Merge)
}

// takeIn applies subscriptions that another node has written: the whole table, or changes to it.
func (s *liteTopics) takeIn(text []byte, whole bool) (err error) {
	if !whole {
		return s.subs.Merge(text)
	}
	s.saver.Adopt(nothing{}, func() { err = s.subs.Adopt(text) })
	return err
}

// dir returns the directory that has a subdirectory for the index of each parent.
func (s *liteTopics) dir() string {
	return path.Join(s.svc.Conf().StoreDir(), "rmq", "lite")
}

// readDirs returns the names of those subdirectories.
func (s *liteTopics) readDirs() *topicdirs.Names {
	dirs, err := topicdirs.Read(s.svc.FS, s.dir())
	if err != nil {
		s.svc.Log.Warn("cannot list the indexes of lite topics", "dir", s.dir(), "err", err)
	}
	return dirs
}

// run maintains indexes, subscriptions and positions until ctx ends, then closes the indexes.
func (s *liteTopics) run(ctx context.Context) error {
	s.match()
	s.removeStrays()
	env.Every(ctx, litePeriod, func() {
		s.match()
		s.sweep()
	})

	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for topic, p := range *s.parents.Load() {
		s.stop(topic, p, p.Close)
	}
	return nil
}

// Index returns the index of a parent, nil if the topic is not of the type LITE.
func (s *liteTopics) Index(topic string) *lite.Index {
	if (*s.parents.Load())[topic] == nil {
		s.match()
	}
	if p := (*s.parents.Load())[topic]; p != nil {
		return p.Index
	}
	return nil
}

// match opens an index for each new parent, and removes those of topics that are gone.
func (s *liteTopics) match() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.svc.meta.Topics.DataVersion() == s.version {
		return
	}

	old := maps.Clone(*s.parents.Load())
	next := map[string]*liteParent{}
	var topics []*protocol.TopicConfig
	topics, s.version = s.svc.meta.Topics.Snapshot()
	for _, c := range topics {
		if c.MessageType() != protocol.TypeLite {
			continue
		}
		next[c.TopicName] = old[c.TopicName]
		if old[c.TopicName] == nil {
			next[c.TopicName] = s.start(c.TopicName)
		}
		delete(old, c.TopicName)
	}
	s.parents.Store(&next)

	// arrive could not find a new parent until now, so its index may have missed records.
	for _, p := range next {
		p.Arrive()
	}
	for topic, p := range old {
		s.stop(topic, p, p.Remove)
	}
}

// start opens the index of a parent and starts its goroutine.
func (s *liteTopics) start(topic string) *liteParent {
	svc := s.svc
	svc.store.Watch(topic, lite.Queue)
	svc.store.Watch(topic, format.ExpiryQueue)
	x := lite.Open(lite.Options{
		Store:  svc.store,
		Topic:  topic,
		FS:     svc.FS,
		Dir:    path.Join(s.dir(), s.dirs().Name(topic)),
		Clock:  svc.Clock,
		Logger: svc.Log,
		News: func(ids []lite.ID) {
			s.subs.Announce(lite.Binding{Topic: topic}, ids...)
		},
		Append: func(body []byte) { s.AppendExpiry(topic, body) },
		Expiration: func() time.Duration {
			if c := svc.meta.Topics.Get(topic); c != nil {
				return time.Duration(codec.LiteExpiration(c)) * time.Minute
			}
			return 0
		},
	})

	p := &liteParent{Index: x, group: run.New(svc.Tasks.Context(), "lite")}
	p.group.Go("index", x.Run)
	return p
}

// stop ends the goroutine of an index, then calls end.
func (s *liteTopics) stop(topic string, p *liteParent, end func() error) {
	p.group.Cancel()
	_ = p.group.Wait() // Run logs its errors and goes on
	s.svc.store.Unwatch(topic, lite.Queue)
	s.svc.store.Unwatch(topic, format.ExpiryQueue)
	if err := end(); err != nil {
		s.svc.Log.Warn("the index of lite topics was not closed: the next start reads more of the log",
			"topic", topic, "err", err)
	}
}

// reset removes the indexes of topics that have lost their messages. match opens a new one if the topic exists again.
func (s *liteTopics) reset(topics []string) {
	if len(topics) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	parents := maps.Clone(*s.parents.Load())
	for _, topic := range topics {
		if p := parents[topic]; p != nil && !s.closed {
			s.stop(topic, p, p.Remove)
			delete(parents, topic)
			s.version = protocol.DataVersion{}
		}
	}
	s.parents.Store(&parents)
}

// removeStrays removes the indexes of topics that were deleted while this node was down.
func (s *liteTopics) removeStrays() {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries, _ := s.svc.FS.ReadDir(s.dir()) // most stores have no such directory
	for _, e := range entries {
		if (*s.parents.Load())[s.dirs().Topic(e.Name())] == nil {
			_ = s.svc.FS.RemoveAll(path.Join(s.dir(), e.Name())) // the next start tries again
		}
	}
}

// AppendExpiry stores a record that expires lite topics of a parent. It does nothing unless this node writes tables.
func (s *liteTopics) AppendExpiry(topic string, body []byte) {
	svc := s.svc
	if !svc.lead.Writes() {
		return
	}
	d := msgstore.Draft{Message: message.Message{
		Topic:         topic,
		QueueID:       format.ExpiryQueue,
		Body:          body,
		V2:            len(topic) > message.MaxTopicBytesV1,
		BornTimestamp: svc.Clock().UnixMilli(),
		BornHost:      svc.StoreHost,
		StoreHost:     svc.StoreHost,
	}}
	if no := svc.store.StoreInternal(&d); no != nil {
		svc.Log.Warn("lite topics have expired and cannot be deleted now, trying again",
			"topic", topic, "why", no.Remark)
	}
}

// arrive is called for new records, on the dispatcher of the store.
func (s *liteTopics) arrive(a *engine.Arrival) {
	if p := (*s.parents.Load())[string(a.Topic)]; p != nil {
		p.Arrive()
	}
}

// Count returns the number of lite topics of all parents.
func (s *liteTopics) Count() (n int) {
	for _, p := range *s.parents.Load() {
		n += p.Len()
	}
	return n
}

// Admit checks the lite topics of the records of a send. It runs on the reader of a connection, so it opens no index.
// The quota counts only what the indexes have read, so a burst of new names can exceed it for a few milliseconds.
func (s *liteTopics) Admit(topic string, records []byte) *reject.Error {
	c := s.svc.Conf()
	full := c.LiteQuota && s.Count() >= c.MaxLiteTopics
	short := !s.svc.Memory.Fits(memory.LiteTopic)
	var m message.Record
	for ; len(records) > 0 && message.ParseRecord(records, &m) == nil; records = records[m.Size:] {
		name := m.Properties.Get(message.PropLiteTopic)
		if name == nil {
			continue // the message has no lite topic
		}
		if err := message.CheckLiteTopic(name); err != nil {
			return reject.New(protocol.ResponseMessageIllegal, "the message is illegal: "+err.Error())
		}
		if short && !s.exists(topic, lite.IDOf(name)) {
			if err := s.svc.Memory.Lacks(memory.LiteTopic, "a new lite topic"); err != nil {
				return reject.New(protocol.ResponseLmqQuotaExceeded, err.Error())
			}
		}
		if full && !s.exists(topic, lite.IDOf(name)) {
			return reject.New(protocol.ResponseLmqQuotaExceeded, fmt.Sprintf(
				"the lite topic %s is new, and the broker has its limit of %d: "+
					"raise maxLmqConsumeQueueNum, or set lite.topic.expiration",
				name, c.MaxLiteTopics))
		}
	}
	return nil
}

// exists reports whether the index of a parent has a lite topic. Unlike index, it opens no index.
func (s *liteTopics) exists(topic string, id lite.ID) bool {
	p := (*s.parents.Load())[topic]
	if p == nil {
		return false
	}
	_, ok := p.Last(id)
	return ok
}

// liteKey returns the key of a lite topic in package pop.
func liteKey(b lite.Binding, id lite.ID) pop.Key {
	return pop.Key{Group: b.Group, Topic: b.Topic, ID: lite.Queue, Lite: id}
}

// offer announces a lite topic to its group if it has a message to deliver now.
func (s *liteTopics) offer(q *pop.Queue) {
	p := (*s.parents.Load())[q.Topic]
	if p == nil {
		return
	}
	ready := s.svc.Pops.advance(q, s.svc.Pops.Now())
	if q.Blocked() {
		return // the last acknowledgement offers it
	}
	last, ok := p.Last(q.Lite)
	hasNew := ok && last.Offset >= q.Next()
	if ready || hasNew {
		s.subs.Announce(lite.Binding{Group: q.Group, Topic: q.Topic}, q.Lite)
	}
}

// offerAt offers a lite topic at due, in Unix milliseconds, when one of its messages comes again. It sets a timer only
// if that is soon. The sweep finds later ones, up to a second late.
func (s *liteTopics) offerAt(q *pop.Queue, due int64) {
	const soon = 10 * time.Second
	if wait := time.UnixMilli(due).Sub(s.svc.Pops.Now()); wait < soon {
		time.AfterFunc(wait+time.Millisecond, func() {
			s.offer(q)
		})
	}
}

// sweep offers messages that come again, lets idle lite topics rest, and forgets what is gone.
func (s *liteTopics) sweep() {
	svc := s.svc
	parents := *s.parents.Load()
	if len(parents) == 0 {
		return
	}

	if svc.lead.Writes() {
		for _, q := range svc.Pops.Table.All() {
			if p := parents[q.Topic]; p != nil && q.IsLite() {
				s.sweepQueue(p.Index, q)
			}
		}

		// Drop the subscriptions of silent clients. A new leader has not seen the clients yet, so it waits first.
		now := svc.Clock()
		ledSince := time.UnixMilli(svc.Pops.led.Load())
		settled := svc.Pops.Now().Sub(ledSince) > liteSilence
		s.subs.Drop(func(_ lite.Binding, _ string, seen time.Time) bool {
			return settled && now.Sub(seen) > liteSilence
		})
	}

	for k, n := range svc.Pops.Table.Resting() {
		// Pruning looks at every position, so it waits until an eighth of them is certain to go.
		p := parents[k.Topic]
		if p != nil && n > p.Len()+p.Len()/8 {
			svc.Pops.Table.Prune(k.Group, k.Topic, func(id pop.LiteID, next int64) bool {
				return p.Gone(id, next)
			})
		}
	}
}

// sweepQueue does the work of sweep for one lite topic of one group.
func (s *liteTopics) sweepQueue(x *lite.Index, q *pop.Queue) {
	// Messages that are still open expire with their lite topic.
	expired := q.Open() > 0 && !q.Blocked() && x.Gone(q.Lite, q.Next())
	if expired && q.Turn.TryLock() {
		for _, m := range q.Ready(maxPop) {
			q.Drop(m.Offset)
		}
		q.Turn.Unlock()
	}

	// Rest comes before offer: a pop that takes the news and then fails must leave a queue for the next sweep.
	q.Rest()
	s.offer(q)
}

// Drop removes the subscriptions of a group or topic that is deleted.
func (s *liteTopics) Drop(match func(lite.Binding) bool) {
	s.subs.Drop(func(b lite.Binding, _ string, _ time.Time) bool {
		return match(b)
	})
}

// Release wakes all requests that wait, because this node no longer serves them.
func (s *liteTopics) Release() {
	s.subs.CloseInboxes(func(lite.Binding) bool { return true })
}

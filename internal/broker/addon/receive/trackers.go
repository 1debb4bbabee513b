package receive

import (
	"slices"

	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/broker/addon/receive/pop"
	"rmq/internal/broker/core/clients"
	"rmq/internal/broker/core/progress"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// popTracker implements [progress.Pops].
type popTracker struct{ *PopState }

func (t popTracker) Queue(group, topic string, id int32) progress.PopQueue {
	if q := t.Current(group, topic, id); q != nil {
		return trackedQueue{q, t.PopState}
	}
	return nil
}

func (t popTracker) Place(group, topic string, id int32, to clients.Position, commit func()) {
	k := pop.Key{Group: group, Topic: topic, ID: id}
	q := t.Table.Find(k)
	if q == nil && len(to.Open) > 0 {
		q = t.Table.Make(k, to.Low())
	}
	if q != nil {
		// Both locks cover the commit too: otherwise a pop would find an offset that contradicts the position.
		q.Turn.Lock()
		defer q.Turn.Unlock()
		t.Placing.Lock()
		defer t.Placing.Unlock()
		q.Place(to)
	}
	commit()
}

func (t popTracker) ForgetGroup(group string) {
	t.Table.Remove(func(k pop.Key) bool { return k.Group == group })
}

func (t popTracker) ForgetTopics(gone map[string]bool) {
	t.Table.Remove(func(k pop.Key) bool { return gone[k.Topic] })
}

func (t popTracker) Save() error   { return t.Saver.Save() }
func (t popTracker) Loading() bool { return t.svc.searching.Load() }

// trackedQueue implements [progress.PopQueue].
type trackedQueue struct {
	*pop.Queue
	state *PopState
}

func (q trackedQueue) Progress(end int64) clients.Progress {
	open := q.Tally(q.state.Now().UnixMilli())
	next := open.Next - open.Open
	return clients.Progress{
		Next:     next,
		Pulled:   next + open.InFlight,
		End:      max(end, open.Next), // the group may have popped since end was read
		Oldest:   open.Low,
		Waiting:  open.Visible,
		Mode:     codec.ProgressPop,
		Retrying: open.Retrying,
	}
}

// liteTracker implements [progress.Lites].
type liteTracker struct{ *liteTopics }

func (t liteTracker) Groups() map[string][]string { return t.svc.LiteGroups() }
func (t liteTracker) Save() error                 { return t.saver.Save() }

func (t liteTracker) IsConsumed(group, topic string, queueID int32, offset int64) (bool, error) {
	m, err := t.svc.store.HeadAt(topic, queueID, offset)
	if m == nil {
		return false, err
	}
	at := t.PositionOf(lite.Binding{Group: group, Topic: topic}, lite.IDOf(m.Properties.Get(message.PropLiteTopic)))
	return offset < at.Next && !slices.Contains(at.Open, offset), nil
}

func (t liteTracker) FirstUnconsumed(group, topic string) (int64, error) {
	return t.liteTopics.FirstUnconsumed(lite.Binding{Group: group, Topic: topic})
}

func (t liteTracker) Move(group, topic string, target func(clients.Position) (clients.Position, bool)) error {
	return t.MoveAll(lite.Binding{Group: group, Topic: topic}, func(_ lite.ID, from clients.Position) (clients.Position, bool) {
		return target(from)
	})
}

func (t liteTracker) Clone(src, dest, topic string) error {
	return t.MoveAll(lite.Binding{Group: dest, Topic: topic}, func(id lite.ID, _ clients.Position) (clients.Position, bool) {
		return t.PositionOf(lite.Binding{Group: src, Topic: topic}, id), true
	})
}

func (t liteTracker) Unsubscribe(group string) {
	t.Drop(func(b lite.Binding) bool { return b.Group == group })
}

func (t liteTracker) ForgetTopics(gone map[string]bool) {
	t.Drop(func(b lite.Binding) bool { return gone[b.Topic] })
}

package progress

import (
	"context"
	"slices"

	"rmq/engine"
	"rmq/internal/broker/core/clients"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

// AddOns keep progress in other forms than committed offsets. They are set before the start, and each may be missing.
type AddOns struct {
	Pops    Pops
	Lites   Lites
	Waiting []Waiting
}

// Tracker has the methods that Pops and Lites share.
type Tracker interface {
	// ForgetTopics drops all that groups have in deleted topics.
	ForgetTopics(gone map[string]bool)
	// Save writes the changes to the log.
	Save() error
}

// Pops tracks the consumer groups that pop, message by message. The table of offsets has a copy of their first open offset.
type Pops interface {
	Tracker
	// Queue returns the state of a group in a queue, or nil unless it pops there.
	Queue(group, topic string, id int32) PopQueue
	// Place moves a group in a queue. It calls commit, which sets the offset, before any pop sees the new position.
	Place(group, topic string, id int32, to clients.Position, commit func())
	ForgetGroup(group string)
	// Loading reports whether deliveries of Apache's broker are still being taken over.
	Loading() bool
}

// PopQueue is the state of a group that pops a queue.
type PopQueue interface {
	Position() clients.Position
	// Low returns the first offset that is not acknowledged.
	Low() int64
	Acknowledged(offset int64) bool
	// Progress returns the figures for a queue that ends at end.
	Progress(end int64) clients.Progress
}

// Lites tracks the consumer groups of lite topics. Such a group has a position in each lite topic, and no offset.
type Lites interface {
	Tracker
	// Groups returns the groups of each parent topic.
	Groups() map[string][]string
	ProgressOf(g *protocol.SubscriptionGroupConfig, queueID int32, end int64) clients.Progress
	// OldestOf returns the offset in the parent of the oldest message that a group may not have acknowledged.
	OldestOf(g *protocol.SubscriptionGroupConfig) int64
	IsConsumed(group, topic string, queueID int32, offset int64) (bool, error)
	// FirstUnconsumed returns the oldest offset of the parent that a group has not consumed in any lite topic.
	FirstUnconsumed(group, topic string) (int64, error)
	// Move changes the position of a group in each lite topic for which target reports a change.
	Move(group, topic string, target func(from clients.Position) (clients.Position, bool)) error
	// Clone gives dest the positions of src.
	Clone(src, dest, topic string) error
	// Unsubscribe drops the subscriptions of a group that is deleted.
	Unsubscribe(group string)
}

// Waiting keeps messages in a system topic until it delivers them to their own.
type Waiting interface {
	Pending(ctx context.Context) Pending
	// Vacate has the messages before a position of the log written again if they may wait for days. It returns the
	// offsets from which messages wait now.
	Vacate(pos int64) []engine.Backlog
}

// Pending describes the messages of a [Waiting].
type Pending struct {
	Timed   map[string]int64 // those that are counted already, by their own topic
	Spans   []Span           // the others
	Loading string           // names what cannot be listed yet
}

// Span is the range [From, To) of a queue.
type Span struct {
	Topic    string
	Queue    int32
	Kind     retire.Kind
	From, To int64
}

// Add adds the ranges of a queue.
func (p *Pending) Add(topic string, queue int32, kind retire.Kind, ranges [][2]int64) {
	for _, r := range ranges {
		p.Spans = append(p.Spans, Span{Topic: topic, Queue: queue, Kind: kind, From: r[0], To: r[1]})
	}
}

// PopQueue returns the state of a group in a queue, or nil unless it pops there.
func (a *AddOns) PopQueue(group, topic string, id int32) PopQueue {
	if a.Pops == nil {
		return nil
	}
	return a.Pops.Queue(group, topic, id)
}

// Loading reports whether the progress of some groups is not known yet.
func (a *AddOns) Loading() bool { return a.Pops != nil && a.Pops.Loading() }

// LiteGroups returns the groups of each parent of lite topics.
func (a *AddOns) LiteGroups() map[string][]string {
	if a.Lites == nil {
		return nil
	}
	return a.Lites.Groups()
}

// trackers returns those that there are.
func (a *AddOns) trackers() []Tracker {
	return slices.DeleteFunc([]Tracker{a.Pops, a.Lites}, func(t Tracker) bool { return t == nil })
}

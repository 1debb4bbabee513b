package harness

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/disk/sendtime"
	"rmq/internal/measure/results"
	"rmq/message"
)

// Driver opens a target for load. It may declare [DriverAbilities].
type Driver interface {
	Name() string
	// Open creates a target with empty queues, ready for load when it returns. An error that the user
	// can fix is one line long.
	Open(ctx context.Context, c Config) (Session, error)
}

// UnsupportedError explains in one line why a driver cannot measure a cell, and what would help.
type UnsupportedError struct{ Why string }

func (e *UnsupportedError) Error() string { return e.Why }

// TargetError is a failure of the system under load, at its start or later.
type TargetError struct {
	Err     error
	atStart bool
}

func (e *TargetError) Error() string { return e.Err.Error() }

func (e *TargetError) Unwrap() error { return e.Err }

// failedStart ends a cell whose servers did not start. The other cells go on.
type failedStart struct{ UnsupportedError }

func (e *failedStart) Unwrap() error { return &e.UnsupportedError }

// Config is the input of a driver.
type Config struct {
	Cell         results.Cell
	Dir          string   // an empty directory of its own
	Topics       []string // names of the topics; for lite topics, the name of their parent
	SegmentBytes int64    // 0: the target's default
	Workers      int      // how many senders there will be
	// Event reports an event inside the target, with one of results.Event… and its duration. It
	// may be called from any goroutine and does not block.
	Event func(kind, detail string, took time.Duration)
	// Consumer returns the function to which one consumer passes the bodies that it receives during the load.
	// Each such function is for one goroutine. Do not call Consumer before the first call of Session.Sender.
	Consumer func() func(body []byte)
	// GroupConsumer is Consumer for a consumer group, counted from 0. Every group gets every message.
	GroupConsumer func(group int) func(body []byte)
	// BySlot selects a message's connection by Op.Lane modulo their number, instead of round robin. Each connection
	// then has the same number of messages in flight at any time. See SessionAbilities.BySlot.
	BySlot bool
	// ConsumersWait is true if consumers must not start before SessionAbilities.Consume is called.
	ConsumersWait bool
	// Again is true if the same cell is measured next: a server that is warm by then must keep running.
	Again bool
	// Scratch is true if the stores are deleted after Verify, so that they need no clean shutdown.
	Scratch bool
	// WarmUp is true if the load only warms the server up.
	WarmUp bool
	// Restart is nil unless Session.Verify has to kill the servers. Verify then passes it a function that starts them
	// again and returns when they acknowledge a message. Such servers are not used again.
	Restart func(ctx context.Context, start func(ctx context.Context) error) error
}

// Kills reports whether the servers meet a kill or a fault, and so are not used again.
func (c Config) Kills() bool { return c.Restart != nil || c.Cell.Fault() != "" }

// Session is one target under load. It may declare [SessionAbilities].
type Session interface {
	// Sender returns the sender of one worker. ops are all the messages that the worker will ever
	// have in flight, so that the driver can keep state for each by its Slot.
	Sender(ops []*Op) (Sender, error)
	// Counters is a snapshot, safe for concurrent use with load.
	Counters() Counters
	// Config is the full effective configuration of the target.
	Config() map[string]string
	// Sync returns when everything acknowledged so far is as durable as the target can make it.
	Sync(ctx context.Context) error
	// Verify stops the target, starts it again and hands everything it holds to the auditor.
	// It returns ErrNothingStored if there is nothing to read, and ErrConsumed if consumers have removed it.
	// All messages must have completed.
	Verify(ctx context.Context, a *Auditor) error
	// Close ends the target; messages in flight complete with an error. May be called twice.
	Close() error
}

// Sender takes messages from one worker.
type Sender interface {
	// Encode makes m the message of op and returns the bytes that it will take in the log. m and
	// its slices are valid during the call only.
	Encode(op *Op, m *message.Message) (int, error)
	// Send hands over the ops that were encoded since the last call, in that order. Each completes exactly once. ops is valid during the call
	// only. Send waits while the target takes no more.
	Send(ops []*Op)
}

// ErrNothingStored means that a driver stores nothing that could be read back.
var ErrNothingStored = fmt.Errorf("the driver stores nothing")

// ErrConsumed means that messages leave their queues once a consumer has acknowledged them. Only the messages that
// each group received can be checked.
var ErrConsumed = fmt.Errorf("consumers have taken the messages out of their queues")

// Counters of a target since it was opened. A nil pointer was not counted.
type Counters struct {
	LogBytes      int64
	Flushes       *int64
	Writes        *int64
	PreparedBytes int64
	Unprepared    int64 // segments used before they were ready
	Stalls        int64
	LogEnd        int64 // as the leaders report it; 0: they do not
	// ReplayedBytes is the log that the nodes have read again at their start.
	ReplayedBytes *int64
	// EarlyAcks counts how often the target found that it had acknowledged data before it was as safe as promised.
	EarlyAcks *int64

	// Of processes that the driver started; nil when the target is in this one, or is external.
	CPUNanos     *int64 // user and system
	CompileNanos *int64 // the part of it in which JVMs compiled
	RSSBytes     *int64
	RSSAnonBytes *int64            // without the page cache
	DiskBytes    *int64            // dirtied or written
	ReadBytes    *int64            // from the disk
	Syscalls     *int64            // reads and writes
	Nodes        []results.NodeUse // see AddNode
	// ClientNanos is the CPU time of other processes that help to generate the load; nil if there are none.
	ClientNanos *int64

	Bucket   *results.Bucket // nil without one
	Replicas *Replicas       // nil where that is not known
}

// Replicas is the state of the nodes that hold one log.
type Replicas struct {
	LagBytes  int64 // how far the slowest replica trails the leader's written position
	Unflushed int64 // bytes that the leader has written and not synced
	Hops      []ReplicaHop
	Nodes     []ReplicaNode

	// Under automatic failover, as the master reports them:
	Unpaired bool   // it has no partner
	Pairing  string // changes whenever it loses or gains one
}

// ReplicaHop adds up one kind of wait of replicated appends, since the target was opened.
type ReplicaHop struct {
	Name         string // append, localFlush, send, remoteAppend, remoteFlush, ack
	Count, Nanos int64
}

// ReplicaNode counts what one node has written since it was opened.
type ReplicaNode struct {
	ID       string
	LogBytes int64  // end of its log
	Written  int64  // bytes that its process made dirty or wrote; 0: not known
	Prepared int64  // of them, zeros written ahead
	Flushes  *int64 // syncs of its log; nil: not counted
}

// Op is one message in flight. Its worker reuses it after completion.
type Op struct {
	Slot int   // index within its worker
	Lane int   // selects the connection under Config.BySlot: Slot, or in a replay the producer
	Err  error // set by the driver before Complete

	seq   int64
	size  int64  // of its body
	due   int64  // ns of the part's clock; closed loop: when it was sent
	sent  int64  // ns of the part's clock
	acked int64  // ns of the part's clock; also set for a failure
	owner *inbox // receives it on completion
	busy  bool   // in flight; only the worker touches it

	held  bool            // it waited in the generator behind other messages
	timed bool            // see CompleteTimed
	parts *sendtime.Parts // valid if timed; apart, so that a deep window of other messages fits into the processor's cache
}

// Seq returns the number that identifies the message to the [Auditor]. Consecutive messages of a worker are
// Config.Workers apart, or one more in a cell with a modest producer. Valid from Encode until Complete.
func (o *Op) Seq() int64 { return o.seq }

// Complete marks the message as acknowledged, or as failed with Err. It records the time, does not
// block and may be called from any goroutine.
func (o *Op) Complete() { o.owner.complete(o, o.Err != nil) }

// Completer returns a function that does what setting Err and calling [Op.Complete] does, for one of ops. It reads no message that
// has succeeded: with a deep window that would be a wait for memory. The worker later passes the completed ones to count.
func Completer(ops []*Op, count func(done []*Op)) func(o *Op, err error) {
	var b *inbox
	if len(ops) > 0 && ops[0].owner != nil { // a driver's own test has no worker
		b = ops[0].owner
		b.count = count
	}
	return func(o *Op, err error) {
		if err != nil {
			o.Err = err
		}
		b.complete(o, err != nil)
	}
}

// burstWindow is the window from which a response acknowledges so many messages that reading the clock for each would limit the
// throughput. Their latency is then only the depth of the window, and never too low by this.
const burstWindow = 1024

// PollWith has the worker of ops call poll whenever it waits, so that a [Sender] needs no goroutine for responses. poll
// completes the messages that have one. If none has, it may wait for one, but no longer than until. Call PollWith within Session.Sender.
func PollWith(ops []*Op, poll func(until time.Time)) { ops[0].owner.poll = poll }

// inbox takes completions from any goroutine and gives them to one worker in batches. It is no linked list: with a deep window the
// worker would wait for each message to come from memory.
type inbox struct {
	clock  *clock
	poll   func(until time.Time) // see PollWith; may be nil
	bursts bool                  // most messages of a response do not read the clock; see burstWindow
	count  func(done []*Op)      // see Completer; may be nil
	taken  completions           // the last result of take

	mu     sync.Mutex
	done   completions
	filled atomic.Bool // done is not empty
	idle   atomic.Bool // the worker is in wait
	wake   chan struct{}
}

// completions is messages with the times at which they have completed.
type completions struct {
	ops   []*Op
	times []int64 // or unstamped
}

// unstamped is the time of a message that gets that of the next one with a time, or that at which its worker takes it.
const unstamped = -1

// stampedEvery is the distance between the messages of a burst that read the clock.
const stampedEvery = 64

func newInbox(c *clock) *inbox {
	return &inbox{
		clock: c,
		wake:  make(chan struct{}, 1),
	}
}

// complete adds a message that has completed now.
func (b *inbox) complete(o *Op, failed bool) {
	if b.bursts && !failed {
		b.push(o, unstamped)
	} else {
		b.push(o, b.clock.now())
	}
}

// push adds a completed message and wakes the worker if it is idle.
func (b *inbox) push(o *Op, at int64) {
	b.mu.Lock()
	d := &b.done
	if at == unstamped && len(d.ops)%stampedEvery == 0 {
		at = b.clock.now()
	}
	if d.ops, d.times = append(d.ops, o), append(d.times, at); len(d.ops) == 1 {
		b.filled.Store(true)
	}
	b.mu.Unlock()

	// Only the goroutine that clears idle sends, so the channel of capacity 1 never blocks.
	if b.idle.Load() && b.idle.CompareAndSwap(true, false) {
		b.wake <- struct{}{}
	}
}

// take returns the completed messages, oldest first. They are valid until the next call.
func (b *inbox) take() []*Op {
	if !b.filled.Load() {
		return nil
	}
	b.mu.Lock()
	b.taken, b.done = b.done, completions{b.taken.ops[:0], b.taken.times[:0]}
	b.filled.Store(false)
	b.mu.Unlock()

	acked := int64(unstamped)
	for i, at := range slices.Backward(b.taken.times) {
		switch {
		case at != unstamped:
			acked = at
		case acked == unstamped:
			acked = b.clock.now()
		}
		b.taken.ops[i].acked = acked
	}
	if b.count != nil {
		b.count(b.taken.ops)
	}
	return b.taken.ops
}

// wait returns when a message has completed or parkCheck has passed. It reuses the timer t. Only the worker may call it.
func (b *inbox) wait(t *time.Timer) {
	if b.poll != nil {
		b.pollUntil(b.clock.now() + int64(parkCheck))
		return
	}

	// Set idle before checking filled. The other way round, a push in between would wake nobody.
	b.idle.Store(true)
	if b.filled.Load() && b.idle.CompareAndSwap(true, false) {
		return
	}

	t.Reset(parkCheck)
	select {
	case <-b.wake:
	case <-t.C:
		if !b.idle.CompareAndSwap(true, false) {
			<-b.wake // another goroutine is sending it
		}
	}
	t.Stop()
}

// pollUntil lets the sender read, if it polls. Unless a message has completed, that may last until a time of the clock.
func (b *inbox) pollUntil(at int64) {
	if b.filled.Load() {
		at = 0
	}
	if b.poll != nil {
		b.poll(b.clock.origin.Add(time.Duration(at + b.clock.skipped())))
	}
}

package raftlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/disk/gather"
	"rmq/internal/replica/raftlog/internal/storage"
	"rmq/replication"
)

const (
	batchBytes     = 256 << 10 // a batch is sealed at this size
	batchMessages  = 1024      // or this many appends
	defaultWindow  = 64 << 20
	maxUnproposed  = 64 // sealed batches that wait; the window stops producers long before
	abandonedError = "the batch was not proposed"

	// Where a commit takes slowCommit or longer, a batch waits for more appends for one part in holdShare of that time, and at
	// most maxHold. It would otherwise wait for a whole commit.
	slowCommit = 10 * time.Millisecond
	holdShare  = 16
	maxHold    = 50 * time.Millisecond
)

// proposer gathers appends into batches, one raft entry each, and hands them to raft while this node
// leads. An idle system proposes at once, and a busy one batches, see [proposer.held].
//
// The proposer completes an append that never reaches the log: its error means that it was not stored. Once the batch
// has a place in the log, the engine completes it. So each append is completed exactly once, however the leadership
// ends.
//
// Its goroutines: propose, and reap, which takes raft's answers in order.
type proposer struct {
	n      *Node
	window int64

	lastCommit atomic.Int64 // its duration in ns

	mu          sync.Mutex
	leadership  *tenure // nil: this node does not lead
	batches     []*storage.Batch
	queued      int64         // bytes in batches
	inFlight    int           // appends that were proposed and not answered yet
	outstanding int           // appends in flight and in the next batch, at the last commit
	wake        chan struct{} // capacity 1

	proposals chan proposal
	idle      chan struct{} // capacity 1: something was reaped
}

// tenure is one period in which this node leads.
type tenure struct {
	term uint64
	in   *instance
	ctx  context.Context // canceled when the period ends
	end  context.CancelFunc
	shut bool // a transfer is under way: no appends are taken

	offered sync.Map // by a member's id, the end of the log at the last transfer to it
}

type proposal struct {
	batch      *storage.Batch
	future     raft.ApplyFuture
	leadership *tenure
	began      time.Time
}

func newProposer(n *Node, window int64) *proposer {
	return &proposer{
		n:         n,
		window:    window,
		wake:      make(chan struct{}, 1),
		idle:      make(chan struct{}, 1),
		proposals: make(chan proposal, maxUnproposed),
	}
}

// lead starts a period of leadership.
func (p *proposer) lead(ctx context.Context, in *instance, term uint64) {
	t := &tenure{term: term, in: in}
	t.ctx, t.end = context.WithCancel(ctx)
	p.mu.Lock()
	p.leadership = t
	p.mu.Unlock()
}

// stop ends the leadership, if this node leads. Appends that were not proposed are refused. The outcome of the others
// is unknown: the next leader may have them.
func (p *proposer) stop() {
	p.mu.Lock()
	t := p.leadership
	p.leadership = nil
	lost := p.batches
	p.batches = nil
	p.queued = 0
	p.mu.Unlock()
	if t == nil {
		return
	}

	t.end()
	err := p.n.notLeader()
	for _, b := range lost {
		p.refuse(b, err)
		b.Free() // raft never got it
	}
	p.n.Abandon(engine.ErrIndeterminate)
}

// shut makes the present leadership refuse appends, or take them again if closed is false.
func (p *proposer) shut(closed bool) {
	p.mu.Lock()
	if p.leadership != nil {
		p.leadership.shut = closed
	}
	p.mu.Unlock()
}

// drained waits until no append is under way.
func (p *proposer) drained(ctx context.Context) error {
	for {
		p.mu.Lock()
		empty := len(p.batches) == 0 && p.inFlight == 0
		p.mu.Unlock()
		if empty {
			return p.n.WaitVisible(ctx, p.n.committed.Load())
		}
		select {
		case <-p.idle:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// submit takes appends from the front of as; see [replication.Log].
func (p *proposer) submit(ctx context.Context, as []*engine.Append) (n int, err error) {
	for _, a := range as {
		a.Err = nil
		a.Result = engine.Result{}
	}

	// The broker's own records pass here: AppendFrame refuses those when the disk is full.
	err = p.n.Refusal()
	if err != nil && (len(as) == 0 || !as[0].Own) {
		return 0, err
	}

	// Each round takes the appends that fit into the window, then waits for room.
	for n < len(as) {
		k, t, need, err := p.take(as[n:])
		n += k
		switch {
		case err != nil:
			return n, err
		case t == nil:
			return n, p.n.notLeader()
		case n == len(as):
			return n, nil
		case as[n].NoWait:
			return n, fmt.Errorf("%w: %d bytes wait for a majority of the raft group", engine.ErrBusy, p.window)
		}
		if err := p.waitWindow(ctx, t, need); err != nil {
			return n, err
		}
	}
	return n, nil
}

// take adds appends to batches while the window has room. need is the position that must become visible before the
// next one fits. t is nil if this node takes no appends.
func (p *proposer) take(as []*engine.Append) (n int, t *tenure, need int64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leadership == nil || p.leadership.shut {
		return 0, nil, 0, nil
	}

	// A batch that is held needs no wake-up after the first, which starts its timer.
	first := len(p.batches) == 0
	defer func() {
		if first || !p.held() {
			run.Wake(p.wake)
		}
	}()
	for n < len(as) {
		a := as[n]
		end := p.n.Appended() + p.queued + int64(len(a.Record))
		// A record that is larger than the window is taken when nothing else is under way.
		behind := end - p.n.Visible()
		if behind > p.window && behind > int64(len(a.Record))+storage.HeaderBytes {
			return n, p.leadership, end - p.window, nil
		}
		if err := p.add(a); err != nil {
			return n, p.leadership, 0, err
		}
		p.queued += int64(len(a.Record))
		n++
	}
	return n, p.leadership, 0, nil
}

// add puts a into the newest batch, or a new one. Called with mu held.
func (p *proposer) add(a *engine.Append) error {
	if k := len(p.batches); k > 0 {
		last := p.batches[k-1]
		if last.Bytes()+len(a.Record) <= batchBytes && last.Len() < batchMessages {
			err := last.Add(a)
			// With small segments a frame is full before a batch is. The record may still fit into the next.
			if _, full := errors.AsType[*engine.TooLargeError](err); !full {
				return err
			}
		}
	}
	b := p.n.logs.Batch()
	if err := b.Add(a); err != nil {
		b.Free()
		return err
	}
	p.batches = append(p.batches, b)
	return nil
}

// waitWindow waits until readers see need, the leadership ends, or ctx does.
func (p *proposer) waitWindow(ctx context.Context, t *tenure, need int64) error {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(t.ctx, cancel)
	defer stop()
	err := p.n.WaitVisible(wait, need)
	switch {
	case err == nil:
		return nil
	case t.ctx.Err() != nil:
		return p.n.notLeader()
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %d bytes wait for a majority of the raft group: %w",
			engine.ErrBusy, p.window, context.Cause(ctx))
	}
	return err
}

// propose hands batches to raft until ctx ends.
func (p *proposer) propose(ctx context.Context) error {
	defer close(p.proposals)
	hold := time.NewTimer(maxHold)
	hold.Stop()
	defer hold.Stop()
	var holding, overdue bool
	var group gather.Group
	for {
		group.Wait(p.waiting, true)
		b, t, held := p.next(overdue)
		overdue = false
		switch {
		case held && !holding:
			hold.Reset(holdTime(time.Duration(p.lastCommit.Load())))
		case !held && holding:
			hold.Stop()
		}
		holding = held
		if b == nil {
			select {
			case <-ctx.Done():
				return nil
			case <-p.wake:
			case <-hold.C:
				overdue = true
			}
			continue
		}

		q := proposal{
			batch:      b,
			leadership: t,
			began:      time.Now(),
		}
		if t.in.enter() {
			entry := raft.Log{Data: b.Token()}
			q.future = t.in.raft.ApplyLog(entry, 0)
		}
		p.proposals <- q // reap ends after this goroutine
	}
}

// next takes the batch that is to be proposed now, if there is one. held is set if one waits for more appends, which
// an overdue one does not.
func (p *proposer) next(overdue bool) (_ *storage.Batch, _ *tenure, held bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leadership == nil || len(p.batches) == 0 {
		return nil, nil, false
	}
	if p.held() && !overdue {
		return nil, nil, true
	}

	b := p.batches[0]
	p.batches = slices.Delete(p.batches, 0, 1)
	p.queued -= int64(b.Bytes())
	p.inFlight += b.Len()
	return b, p.leadership, false
}

// held reports whether the only batch waits for more appends. Called with mu held.
//
// A batch costs the same work on every node however small it is. So while others are under way it keeps filling until it is
// full, or has as many appends as they have, and half of those that the producers had outstanding at the last commit.
func (p *proposer) held() bool {
	if len(p.batches) != 1 || p.inFlight == 0 {
		return false
	}
	b := p.batches[0]
	hasRoom := b.Bytes() < batchBytes && b.Len() < batchMessages
	return hasRoom && b.Len() < max(p.inFlight, p.outstanding/2)
}

// holdTime returns the longest wait of a batch that is held.
func holdTime(lastCommit time.Duration) time.Duration {
	if lastCommit < slowCommit {
		return slowCommit
	}
	return min(lastCommit/holdShare, maxHold)
}

// waiting is a [gather.Waiting]. A batch that others have held back has gathered already.
func (p *proposer) waiting() (appends, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.batches) != 1 || p.inFlight > 0 {
		return 0, 0
	}
	return int64(p.batches[0].Len()), p.queued
}

// reap takes raft's answers in the order of the proposals.
func (p *proposer) reap(context.Context) error {
	for q := range p.proposals {
		appends := q.batch.Len() // refuse takes them off
		err := raft.ErrRaftShutdown
		if q.future != nil {
			err = q.future.Error()
			q.leadership.in.waiting.Done()
		}
		if err != nil {
			// If the batch is in the log, refuse does nothing: the engine completes its appends.
			p.refuse(q.batch, p.refusal(err))
			// It may have come there after stop, and without a majority nothing would ever commit or truncate it.
			if p.current() == nil {
				p.n.Abandon(engine.ErrIndeterminate)
			}
		} else {
			took := time.Since(q.began)
			p.n.hops.Ack.Add(took)
			p.lastCommit.Store(int64(took))
		}
		q.batch.Free()

		p.mu.Lock()
		p.outstanding = p.inFlight
		waits := len(p.batches) > 0
		if waits {
			p.outstanding += p.batches[0].Len()
		}
		p.inFlight -= appends
		p.mu.Unlock()
		if waits {
			run.Wake(p.wake)
		}
		run.Wake(p.idle)
	}
	return nil
}

// refusal returns the error for a producer whose append was not stored, from that of the library.
func (p *proposer) refusal(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrLeadershipLost),
		errors.Is(err, raft.ErrLeadershipTransferInProgress),
		errors.Is(err, raft.ErrRaftShutdown):
		return p.n.notLeader()
	}
	if bad := p.n.Refusal(); bad != nil {
		return bad
	}
	if _, ok := errors.AsType[*replication.NotLeaderError](err); ok {
		return err
	}
	return fmt.Errorf("%s: %w", abandonedError, err)
}

// refuse completes the appends of a batch that is not, and never will be, in the log.
func (p *proposer) refuse(b *storage.Batch, err error) {
	for _, a := range b.Abandon() {
		a.Err = err
		a.Done(a)
	}
}

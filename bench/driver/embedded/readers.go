package embedded

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/bench/harness"
	"rmq/message"
)

// readers are the consumers of a cell. Each follows its share of the queues in turn, as a program with the engine would.
type readers struct {
	store *engine.Store
	group *run.Group
	until atomic.Int64 // the position of the log behind which they end; 0: they go on
}

// consume starts the consumers, unless they run already.
func (s *session) consume(ctx context.Context) error {
	c := s.cell.Cell
	if c.Consumers == 0 || s.readers != nil {
		return nil
	}
	r := &readers{store: s.store, group: run.New(context.WithoutCancel(ctx), "readers")}
	s.readers = r
	for group := range harness.Groups(c) {
		for i := range c.Consumers {
			var queues []engine.ReadQuery
			for q := i; q < len(s.cell.Topics)*c.Queues; q += c.Consumers {
				queues = append(queues, engine.ReadQuery{
					Topic: s.cell.Topics[q/c.Queues], QueueID: int32(q % c.Queues), MaxCount: readCount, MaxBytes: readBytes,
				})
			}
			take := s.cell.GroupConsumer(group)
			r.group.Go(fmt.Sprintf("reader-%d-%d", group, i), func(ctx context.Context) error { return r.follow(ctx, queues, take) })
		}
	}
	return nil
}

// follow passes the bodies of some queues to take.
func (r *readers) follow(ctx context.Context, queues []engine.ReadQuery, take func(body []byte)) error {
	var found engine.ReadResult
	var m message.Record
	each := func(rec []byte) {
		if message.ParseRecord(rec, &m) == nil { // the audit misses any other
			take(m.Body)
		}
	}
	for ctx.Err() == nil {
		until, dispatched := r.until.Load(), r.store.Dispatched()
		read := 0
		for i := range queues {
			q := &queues[i]
			if err := r.store.Read(&found, q); err != nil {
				return err
			}
			found.Each(each)
			read += found.Count()
			q.Offset += int64(found.Count())
			found.Release()
		}
		switch {
		case read > 0:
		case until > 0 && dispatched >= until-1:
			return nil
		default:
			wait, cancel := context.WithTimeout(ctx, idleCheck)
			_ = r.store.WaitDispatchedPos(wait, dispatched+1) // the next pass finds out why it has ended
			cancel()
		}
	}
	return nil
}

// idleCheck bounds the time until an idle reader notices that the load has ended.
const idleCheck = 20 * time.Millisecond

// caughtUp returns when the consumers have read everything, and ends them. r may be nil.
func (r *readers) caughtUp(ctx context.Context) error {
	if r == nil {
		return nil
	}
	if r.until.Load() == 0 {
		r.until.Store(r.store.Max() + 1)
	}
	defer context.AfterFunc(ctx, r.group.Cancel)()
	return errors.Join(r.group.Wait(), context.Cause(ctx))
}

// stop ends the consumers. r may be nil.
func (r *readers) stop() error {
	if r == nil {
		return nil
	}
	r.group.Cancel()
	return r.group.Wait()
}

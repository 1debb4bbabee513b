package client

import (
	"context"
	"sync"

	"rmq/internal/base/run"
)

// ender is a request that has ended.
type ender interface {
	// callBack runs its callbacks and recycles it.
	callBack()
}

// failure is a send that has ended without a request.
type failure struct {
	to  part
	err error
}

func (f failure) callBack() {
	if f.to.receipt != nil {
		f.to.receipt(Receipt{}, f.err)
	} else {
		f.to.callback(nil, f.err)
	}
}

// callLater queues the callbacks of a request, which has so many.
func (p *Producer) callLater(request ender, sends int) {
	p.uncalled.Add(int64(sends))
	p.ended.push(ending{request, sends})
}

// ending hands a request over to the callbacks goroutine.
type ending struct {
	request ender
	sends   int // that have a callback
}

// endings is the queue of the callbacks goroutine. It has at most one for each send in flight. A channel with room for so
// many would be scanned by every garbage collection of the application.
type endings struct {
	wake chan struct{} // capacity 1; closed after the last push

	mu      sync.Mutex
	waiting []ending
}

func (q *endings) push(e ending) {
	q.mu.Lock()
	q.waiting = append(q.waiting, e)
	q.mu.Unlock()
	run.Wake(q.wake)
}

// swap returns the waiting ones, oldest first, and keeps the memory of done for the next.
func (q *endings) swap(done []ending) []ending {
	clear(done)
	q.mu.Lock()
	defer q.mu.Unlock()
	due := q.waiting
	q.waiting = done[:0]
	return due
}

// callbacks runs callbacks until the producer is closed and all sends have ended.
func (p *Producer) callbacks(context.Context) error {
	var due []ending
	for range p.ended.wake {
		for due = p.ended.swap(due); len(due) > 0; due = p.ended.swap(due) {
			for _, e := range due {
				p.uncalled.Add(-int64(e.sends))
				p.leave(e.sends) // first, because a callback may send
				e.request.callBack()
			}
		}
	}
	return nil
}

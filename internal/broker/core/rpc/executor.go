package rpc

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/conf"
	"rmq/internal/broker/core/env"
)

// Family is a kind of requests that share one bounded queue and its workers (the thread pools of
// org.apache.rocketmq.broker.BrokerController).
type Family uint8

// The families. Requests of familyReader are served on the goroutine that reads their connection:
// they must not wait for a disk or another machine.
const (
	familyReader Family = iota
	FamilySend
	FamilyPull
	FamilyLitePull
	FamilyQuery
	FamilyClient
	FamilyConsumer
	FamilyHeartbeat
	FamilyTransaction
	FamilyAdmin
	FamilyAck  // ends of deliveries, which a flood of pulls must not get rejected
	FamilyCold // requests that wait for the bucket or for memory, so that they take no worker of the others
	families
)

func (f Family) String() string {
	return [...]string{
		familyReader:      "reader",
		FamilySend:        "send",
		FamilyPull:        "pull",
		FamilyLitePull:    "litePull",
		FamilyQuery:       "query",
		FamilyClient:      "clientManage",
		FamilyConsumer:    "consumerManage",
		FamilyHeartbeat:   "heartbeat",
		FamilyTransaction: "endTransaction",
		FamilyAdmin:       "admin",
		FamilyAck:         "ack",
		FamilyCold:        "cold",
	}[f]
}

// job is an entry in the queue of an executor.
type job interface {
	Run()
	// Refuse is called instead of run when the job waited too long.
	Refuse(cause string)
}

// lingerWorker is the time after which a worker without work ends.
const lingerWorker = 10 * time.Second

// maxWorkers is the limit of the configuration keys for numbers of workers.
const maxWorkers = 65536

// executor runs jobs on at most workers goroutines, and those that have stepped aside. They start and end with the work, so
// an idle executor has none. At most capacity jobs wait. Safe for concurrent use.
type executor struct {
	name  string
	Limit func() time.Duration // how long a job may wait; nil or 0: forever
	group *run.Group
	wake  chan struct{} // carries a token for each idle worker that is to look at the queue again

	mu       sync.Mutex
	Workers  int // the limit of active
	capacity int // the limit of the queue
	queue    ring[waiting]
	running  int // workers that exist
	idle     int // workers that wait on wake and have not been sent a token
	aside    int // workers whose jobs wait for the log, see [Mux.StepAside]
	closed   bool
}

// waiting is a queued job and the time of its submission.
type waiting struct {
	job   job
	since time.Time
}

func newExecutor(
	group *run.Group,
	name string,
	workers, capacity int,
	limit func() time.Duration,
) *executor {
	return &executor{
		name:     name,
		Limit:    limit,
		group:    group,
		wake:     make(chan struct{}, maxWorkers), // a buffer of empty structs takes no memory
		Workers:  max(workers, 1),
		capacity: max(capacity, 1),
	}
}

// resize sets how many jobs may run and wait at once. It drops no job that is already running or waiting.
func (e *executor) resize(workers, capacity int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.Workers = max(workers, 1)
	e.capacity = max(capacity, 1)
}

// Submit queues j, or returns false when the queue is full or closed.
func (e *executor) Submit(j job) bool {
	e.mu.Lock()
	if e.closed || e.queue.len() >= e.capacity {
		e.mu.Unlock()
		return false
	}

	e.queue.push(waiting{job: j, since: time.Now()})
	e.staffAndUnlock()
	return true
}

// active returns the number of workers that count against the limit. Called with mu held.
func (e *executor) active() int { return e.running - e.idle - e.aside }

// staffAndUnlock finds a worker for a queued job, if the limit allows one more.
func (e *executor) staffAndUnlock() {
	start := false
	switch {
	case e.queue.len() == 0 || e.active() >= e.Workers:
	case e.idle > 0:
		e.idle--
		e.wake <- struct{}{}
	default:
		e.running++
		start = true
	}
	e.mu.Unlock()

	if start {
		e.group.Go(e.name, e.work)
	}
}

// Offer queues j, or refuses it when the queue is full or closed.
func (e *executor) Offer(j job) {
	if !e.Submit(j) {
		j.Refuse(e.Full())
	}
}

// work runs jobs until there have been none for a while.
func (e *executor) work(ctx context.Context) error {
	var timer *time.Timer
	for {
		e.mu.Lock()
		// Beyond the limit, the other active workers take care of the queue.
		if e.active() <= e.Workers {
			if w, ok := e.queue.pop(); ok {
				e.mu.Unlock()
				e.runOne(w)
				continue
			}
		}

		e.idle++
		e.mu.Unlock()
		if timer == nil {
			timer = time.NewTimer(lingerWorker)
			defer timer.Stop()
		} else {
			timer.Reset(lingerWorker)
		}
		select {
		case <-e.wake:
			continue
		case <-timer.C:
		case <-ctx.Done():
		}

		// End only if a worker still counts as idle. Otherwise submit has already counted on this one for a job, and
		// has sent a token to wake.
		e.mu.Lock()
		if e.idle > 0 {
			e.idle--
			e.running--
			e.mu.Unlock()
			return nil
		}
		e.mu.Unlock()
		<-e.wake
	}
}

// runOne runs a job, or refuses it if it has waited too long.
func (e *executor) runOne(w waiting) {
	var limit time.Duration
	if e.Limit != nil {
		limit = e.Limit()
	}
	if limit > 0 {
		if took := time.Since(w.since); took > limit {
			w.job.Refuse(e.tooLate(took, 0))
			return
		}
	}
	w.job.Run()
}

// tooLate returns the remark for a job that has waited too long.
func (e *executor) tooLate(took time.Duration, size int) string {
	period := took.Round(time.Millisecond).String()
	return "[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: " + period +
		", size of queue: " + strconv.Itoa(size) +
		", queue: " + e.name
}

// sweep refuses the jobs that have waited too long while all workers are busy.
func (e *executor) sweep(now time.Time) {
	if e.Limit == nil {
		return
	}
	limit := e.Limit()
	for limit > 0 {
		e.mu.Lock()
		w, ok := e.queue.peek()
		if !ok || now.Sub(w.since) <= limit {
			e.mu.Unlock()
			return
		}
		e.queue.pop()
		size := e.queue.len()
		e.mu.Unlock()

		took := now.Sub(w.since)
		w.job.Refuse(e.tooLate(took, size))
	}
}

// close stops taking jobs and refuses those that wait. Call it before waiting for the group.
func (e *executor) close() {
	e.mu.Lock()
	e.closed = true
	var left []waiting
	for e.queue.len() > 0 {
		w, _ := e.queue.pop()
		left = append(left, w)
	}
	e.mu.Unlock()

	for _, w := range left {
		w.job.Refuse("the broker is shutting down")
	}
}

// busy reports whether a job is under way.
func (e *executor) busy() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.running > e.idle
}

// state returns the size of the queue, and how long its oldest job has waited by now.
func (e *executor) state(now time.Time) QueueState {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := QueueState{
		Size:     e.queue.len(),
		Capacity: e.capacity,
	}
	if w, ok := e.queue.peek(); ok {
		s.HeadWait = max(now.Sub(w.since), 0)
	}
	return s
}

// ring is a FIFO queue in a slice that grows as needed.
type ring[T any] struct {
	buf  []T
	head int // the index of the oldest element
	n    int // the number of elements
}

// keepRing is the largest buffer, in elements, that a ring keeps once it is empty.
const keepRing = 1024

func (r *ring[T]) len() int { return r.n }

func (r *ring[T]) push(v T) {
	if r.n == len(r.buf) {
		grown := make([]T, max(2*len(r.buf), 8))
		for i := range r.n {
			grown[i] = r.buf[(r.head+i)%len(r.buf)]
		}
		r.buf = grown
		r.head = 0
	}

	r.buf[(r.head+r.n)%len(r.buf)] = v
	r.n++
}

func (r *ring[T]) peek() (v T, ok bool) {
	if r.n == 0 {
		return v, false
	}
	return r.buf[r.head], true
}

func (r *ring[T]) pop() (v T, ok bool) {
	if r.n == 0 {
		return v, false
	}

	v = r.buf[r.head]
	var zero T
	r.buf[r.head] = zero
	r.head = (r.head + 1) % len(r.buf)
	r.n--

	if r.n == 0 && len(r.buf) > keepRing {
		r.buf = nil
		r.head = 0
	}
	return v, true
}

// Full returns the remark for a request that finds the queue full.
func (e *executor) Full() string {
	return fmt.Sprintf("[OVERLOAD]system busy, start flow control for a while: %d requests wait in the %s queue",
		e.state(time.Now()).Capacity, e.name)
}

// QueueState describes the queue of a family of requests.
type QueueState struct {
	Size     int           // waiting requests
	Capacity int           // the limit of Size
	HeadWait time.Duration // how long the oldest request has waited
}

// QueueState returns the state of a family's queue. It is zero for familyReader, which has no queue.
func (mux *Mux) QueueState(f Family) QueueState {
	e := mux.Executors[f]
	if e == nil {
		return QueueState{}
	}
	return e.state(time.Now())
}

// SizeExecutors creates the executors with the sizes in c, or resizes them if they exist.
func (mux *Mux) SizeExecutors(c *conf.Config) {
	// live returns the limit of a request's wait in a queue. The limit follows changes at run time; 0 means none.
	live := func(of func(c *conf.Config) time.Duration) func() time.Duration {
		return func() time.Duration {
			if c := mux.Conf(); c.FastFailure {
				return of(c)
			}
			return 0
		}
	}
	sendWait := live(func(c *conf.Config) time.Duration {
		return max(c.SendQueueWait, env.RegisterWait+c.SendQueueWait)
	})
	pullWait := live(func(c *conf.Config) time.Duration {
		return c.PullQueueWait
	})
	litePullWait := live(func(c *conf.Config) time.Duration {
		return c.LitePullQueueWait
	})
	heartbeatWait := live(func(c *conf.Config) time.Duration {
		return c.HeartbeatQueueWait
	})
	transactionWait := live(func(c *conf.Config) time.Duration {
		return c.TransactionQueueWait
	})
	adminWait := live(func(c *conf.Config) time.Duration {
		return c.AdminQueueWait
	})

	// The goroutine that reads a connection serves most sends and pulls itself. Requests in these queues may wait for
	// a disk or another node, so there are more workers than processors.
	const many = 32
	sizes := map[Family]struct {
		workers  int
		capacity int
		limit    func() time.Duration
	}{
		FamilySend:        {max(c.SendThreads, many), c.SendQueue, sendWait},
		FamilyPull:        {c.PullThreads, c.PullQueue, pullWait},
		FamilyLitePull:    {c.PullThreads, c.LitePullQueue, litePullWait},
		FamilyQuery:       {many / 4, c.QueryQueue, nil},
		FamilyClient:      {many, c.ClientQueue, nil},
		FamilyConsumer:    {many, c.ConsumerQueue, nil},
		FamilyHeartbeat:   {many, c.HeartbeatQueue, heartbeatWait},
		FamilyTransaction: {c.TransactionThreads, c.TransactionQueue, transactionWait},
		FamilyAdmin:       {many / 2, c.AdminQueue, adminWait},
		FamilyAck:         {c.PullThreads, c.PullQueue, pullWait},
		FamilyCold:        {4 * many, c.PullQueue, pullWait},
	}

	for f, e := range sizes {
		if x := mux.Executors[f]; x != nil {
			x.resize(e.workers, e.capacity)
			continue
		}
		mux.Executors[f] = newExecutor(mux.Tasks, f.String(), e.workers, e.capacity, e.limit)
	}
}

// eachExecutor calls f with each executor that exists.
func (mux *Mux) eachExecutor(f func(e *executor)) {
	for _, e := range mux.Executors {
		if e != nil {
			f(e)
		}
	}
}

// Sweep refuses the requests that have waited too long in their queues.
func (mux *Mux) Sweep(now time.Time) {
	mux.tick(now)
	if mux.Conf().FastFailure {
		mux.eachExecutor(func(e *executor) { e.sweep(now) })
	}
}

// Busy reports whether an executor has a job under way.
func (mux *Mux) Busy() (busy bool) {
	mux.eachExecutor(func(e *executor) { busy = busy || e.busy() })
	return busy
}

// CloseQueues refuses the requests that wait for a worker, and all later ones.
func (mux *Mux) CloseQueues() {
	mux.eachExecutor((*executor).close)
}

package client

import (
	"slices"
	"sync"
)

// task is messages of one queue for a concurrent handler.
type task struct {
	aq   *assignedQueue
	msgs []*MessageExt
}

// taskQueue shares the handlers of a consumer fairly: a free one goes to the topic that has the fewest, and there to the queue that
// has the fewest. Only the limits of the process queues bound its length. Safe for concurrent use.
type taskQueue struct {
	batchSize int

	mu       sync.Mutex
	ready    sync.Cond
	perTopic int // the most handlers for one topic
	root     turn
	topics   map[string]*turn
	closed   bool
}

// turn is a node in the tree of consumer, topics and queues.
type turn struct {
	running int           // handlers
	waiting []*turn       // children that have tasks, the longest waiting first
	tasks   []task        // of a queue
	queues  int           // of a topic
	slots   chan struct{} // of a topic: one token for each ordered handler
}

func (t *taskQueue) init(batchSize int) {
	t.batchSize = batchSize
	t.ready.L = &t.mu
	t.topics = map[string]*turn{}
}

// share keeps a tenth of the handlers from each of several topics, so that one whose handlers hang cannot take them all.
func (t *taskQueue) share(handlers, topics int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.perTopic = handlers
	if topics > 1 {
		t.perTopic -= handlers / 10
	}
	t.ready.Broadcast()
}

// topic returns the node of a topic. The caller holds mu.
func (t *taskQueue) topic(name string) *turn {
	if t.topics[name] == nil {
		t.topics[name] = &turn{slots: make(chan struct{}, t.perTopic)}
	}
	return t.topics[name]
}

// setQueues notes how many queues of a topic are assigned. Each of several leaves handlers to the others, as topics do.
func (t *taskQueue) setQueues(topic string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.topic(topic).queues = n
}

// slotsOf returns the semaphore for the ordered handlers of a topic.
func (t *taskQueue) slotsOf(topic string) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.topic(topic).slots
}

// add queues any number of messages.
func (t *taskQueue) add(x task) {
	t.mu.Lock()
	defer t.mu.Unlock()
	topic := t.topic(x.aq.pq.queue.Topic)
	queue := &x.aq.turn
	if len(topic.waiting) == 0 {
		t.root.waiting = append(t.root.waiting, topic)
	}
	if len(queue.tasks) == 0 {
		topic.waiting = append(topic.waiting, queue)
	}
	queue.tasks = append(queue.tasks, x)
	t.ready.Signal()
}

// drop forgets the tasks of a queue that was given up.
func (t *taskQueue) drop(aq *assignedQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(aq.turn.tasks) > 0 {
		aq.turn.tasks = []task{{aq: aq}} // next takes the queue out of the tree
	}
}

// next ends the caller's previous task, if it had one, and waits for another. It returns false once the queue is closed, even
// if tasks remain.
func (t *taskQueue) next(previous *assignedQueue) (task, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if previous != nil {
		previous.turn.running--
		t.topics[previous.pq.queue.Topic].running--
	}
	for ; !t.closed; t.ready.Wait() {
		if topic := t.root.pick(t.perTopic); topic != nil {
			return t.takeFrom(topic), true
		}
	}
	return task{}, false
}

// takeFrom returns the next batch of a topic that was picked.
func (t *taskQueue) takeFrom(topic *turn) task {
	queue := topic.pick(t.perTopic)
	rest := &queue.tasks[0]
	n := min(t.batchSize, len(rest.msgs))
	x := task{rest.aq, rest.msgs[:n:n]}
	if rest.msgs = rest.msgs[n:]; len(rest.msgs) == 0 {
		queue.tasks = slices.Delete(queue.tasks, 0, 1)
	}

	if len(queue.tasks) > 0 {
		topic.waiting = append(topic.waiting, queue)
	}
	if len(topic.waiting) > 0 {
		t.root.waiting = append(t.root.waiting, topic)
	}
	if len(t.root.waiting) > 0 {
		t.ready.Signal()
	}
	return x
}

// pick removes the waiting child with the fewest handlers, and counts one more for it. It returns nil if all have reached limit.
func (n *turn) pick(limit int) *turn {
	perQueue := limit - limit/10
	best := -1
	for i := 0; i < len(n.waiting) && limit > 0; i++ {
		child := n.waiting[i]
		// Only one queue of a topic can be at its limit.
		capped := child.queues > 1 && len(child.waiting) == 1 && child.waiting[0].running >= perQueue
		if child.running < limit && !capped {
			best = i
			limit = child.running
		}
	}
	if best < 0 {
		return nil
	}
	child := n.waiting[best]
	n.waiting = slices.Delete(n.waiting, best, best+1)
	child.running++
	return child
}

func (t *taskQueue) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.ready.Broadcast()
}

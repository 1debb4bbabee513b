package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/run"
)

const (
	// maxIntakeBytes bounds the unpacked messages of all consumers of a client, and the responses on their way.
	maxIntakeBytes = 64 << 20
	// maxPullBytes bounds one response, unpacked, unless it has a single message.
	maxPullBytes = 4 << 20
	maxUnpacking = 4
	// pullDelay is the time for which responses may queue on a link. Commits and heartbeats wait behind them.
	pullDelay = 500 * time.Millisecond
)

// intake shares memory and links among the queues of all consumers of a client. Safe for concurrent use.
//
// A pull of a backlog reserves both before it leaves. A pull at the end of a queue may be held for long, so it reserves
// nothing and asks for little. A response that finds no room is dropped, and pulled again with a reservation.
type intake struct {
	watching  sync.Once // starts watchPulls
	unpacking gate      // bounds the responses that are unpacked and not counted yet

	mu      sync.Mutex
	used    int // held and reserved bytes
	byTopic map[topicOfGroup]int
	inlets  map[string]*inlet // by broker name
	waiting []*tap            // oldest first
}

type topicOfGroup struct{ topic, group string }

// inlet is the way from one broker.
type inlet struct {
	window   window
	reserved int
	byGroup  map[string]int // the parts of reserved
	guess    int            // at the response to the first pull of a queue
	taps     map[*tap]struct{}
}

// tap is the part of one queue in the intake, whose mutex guards it. One goroutine pulls through it.
type tap struct {
	in      *intake
	inlet   *inlet
	topic   topicOfGroup
	granted chan struct{}
	closed  bool

	held int // bytes of its messages
	// The last response predicts the next: the size of a message, and whether more are waiting.
	each    pullSize
	backlog bool
	late    bool // it took far longer than the window allows for
	first   bool // there is none yet

	// The current pull.
	count    int
	maxBytes int
	reserved pullSize
	began    windowMark
	call     pullCall
}

// pullSize is the bytes of messages on the link, and unpacked.
type pullSize struct{ stored, memory int }

// newTap adds a queue to the intake. The caller closes it.
func (c *Client) newTap(group string, q MessageQueue) *tap {
	in := &c.intake
	in.watching.Do(func() {
		in.byTopic = map[topicOfGroup]int{}
		in.unpacking = make(gate, maxUnpacking)
		in.inlets = map[string]*inlet{}
		c.group.TryGo("pulls", c.watchPulls)
	})
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.inlets[q.BrokerName]
	if l == nil {
		l = &inlet{
			window:  window{bytes: firstWindow, delay: pullDelay},
			byGroup: map[string]int{},
			guess:   firstWindow / 8,
			taps:    map[*tap]struct{}{},
		}
		in.inlets[q.BrokerName] = l
	}
	t := &tap{in: in, inlet: l, topic: topicOfGroup{q.Topic, group}, first: true, backlog: true, granted: make(chan struct{}, 1)}
	l.taps[t] = struct{}{}
	return t
}

// close returns all that t holds. No pull may be under way.
func (t *tap) close() {
	t.in.mu.Lock()
	defer t.in.unlock()
	t.closed = true
	t.charge(-t.held)
	delete(t.inlet.taps, t)
}

// release returns the memory of a response.
func (t *tap) release(bytes int) {
	if bytes == 0 {
		return
	}
	t.in.mu.Lock()
	defer t.in.unlock()
	if !t.closed {
		t.held -= bytes
		t.charge(-bytes)
	}
}

// crowded reports whether more than half of the memory is in use.
func (in *intake) crowded() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.used > maxIntakeBytes/2
}

// unlock lets the waiting pulls go that have room by now, and releases mu.
func (in *intake) unlock() {
	in.waiting = slices.DeleteFunc(in.waiting, func(t *tap) bool {
		ok := t.grant()
		if ok {
			run.Wake(t.granted)
		}
		return ok
	})
	in.mu.Unlock()
}

func (t *tap) charge(bytes int) {
	t.in.used += bytes
	if t.in.byTopic[t.topic] += bytes; t.in.byTopic[t.topic] == 0 {
		delete(t.in.byTopic, t.topic)
	}
}

// fits reports whether bytes more may be held. No topic takes all, and one that holds nothing always gets a message.
func (t *tap) fits(bytes int) bool {
	own := t.in.byTopic[t.topic]
	return own == 0 || t.in.used+bytes <= maxIntakeBytes && own+bytes <= maxIntakeBytes/4*3
}

// room returns the memory for the next response, 0 if t has to wait. A queue never holds more than it leaves free, and the last
// quarter is for those that hold nothing. So queues that are not consumed cannot starve the others.
func (t *tap) room() int {
	room := min((maxIntakeBytes/4*3-t.in.used-t.held)/2, maxPullBytes)
	switch {
	case t.held == 0 && t.fits(t.each.memory):
		return max(room, t.each.memory, (maxIntakeBytes-t.in.used)/256, 1)
	case room >= min(max(t.each.memory, t.held/8), maxPullBytes) && t.fits(t.each.memory):
		return max(room, t.each.memory)
	}
	return 0
}

// share returns the bytes of the link that t may use, and how many of them are reserved.
//
// The pulls of a consumer group may fill the window while they wait at the broker, as for a quota. So each group has an equal
// part beside a full window, unless late responses show that the link itself is full.
func (t *tap) share() (bytes, reserved int) {
	l := t.inlet
	if l.reserved < l.window.bytes || t.late {
		return l.window.bytes, l.reserved
	}
	groups := len(l.byGroup)
	own := l.byGroup[t.topic.group]
	if own == 0 {
		groups++
	}
	return l.window.bytes / groups, own
}

func (t *tap) reserveLink(bytes int) {
	l := t.inlet
	l.reserved += bytes
	if l.byGroup[t.topic.group] += bytes; l.byGroup[t.topic.group] == 0 {
		delete(l.byGroup, t.topic.group)
	}
}

// grant sizes the next pull, and reports whether it may leave now. t.count has the most messages that the consumer wants.
func (t *tap) grant() bool {
	l := t.inlet
	share, reserved := t.share()
	if t.backlog && reserved >= share {
		return false
	}
	room := t.room()
	if room == 0 {
		return false
	}

	// All held pulls may get their responses at once.
	t.maxBytes = max(share/4, (share-reserved)/min(len(l.taps), 2))
	if !t.backlog {
		t.maxBytes = l.window.bytes / len(l.taps)
	}
	t.maxBytes = max(min(t.maxBytes, room), 1)
	if t.each.stored == 0 {
		t.count = min(t.count, smallPull)
	} else {
		// The count bounds the unpacked bytes, and the response of a broker that ignores maxBytes.
		t.count = max(min(t.count, t.maxBytes/t.each.stored, room/t.each.memory), 1)
	}

	if t.backlog {
		t.reserved = pullSize{t.count * t.each.stored, t.count * t.each.memory}
		if t.first {
			t.reserved.stored = l.guess
		}
		t.maxBytes = min(t.maxBytes, 2*t.reserved.stored)
		t.reserveLink(t.reserved.stored)
		t.charge(t.reserved.memory)
	}
	t.began = l.window.mark(time.Now())
	return true
}

func (t *tap) unreserve() {
	t.reserveLink(-t.reserved.stored)
	t.charge(-t.reserved.memory)
	t.reserved = pullSize{}
}

// acquire waits until a pull of up to count messages may leave. The caller then calls settle, also after an error.
func (t *tap) acquire(ctx context.Context, count int) error {
	in := t.in
	in.mu.Lock()
	t.count = count
	if t.grant() {
		in.mu.Unlock()
		return nil
	}
	in.waiting = append(in.waiting, t)
	in.mu.Unlock()

	select {
	case <-t.granted:
		return nil
	case <-ctx.Done():
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if i := slices.Index(in.waiting, t); i >= 0 {
		in.waiting = slices.Delete(in.waiting, i, i+1)
	} else {
		<-t.granted
	}
	return ctx.Err()
}

// settle ends a pull, and reports whether there is room for its response. res is nil after an error.
func (t *tap) settle(res *PullResult) (kept bool) {
	in := t.in
	now := time.Now()
	if res != nil && res.pulled != nil && res.pulled.compressed {
		in.unpacking <- struct{}{}
		defer in.unpacking.leave()
		in.mu.Lock()
		room := max(t.reserved.memory, t.room())
		in.mu.Unlock()
		res.Next = res.pulled.unpack(room, res.Next)
	}

	in.mu.Lock()
	defer in.unlock()
	timed := t.reserved.stored > 0
	slow := t.call.overtaken
	t.unreserve()
	t.call = pullCall{}
	t.backlog = false
	if t.first {
		t.inlet.guess = max(t.inlet.guess/2, 1<<10)
	}
	t.first = false
	if res == nil || res.pulled == nil || len(res.pulled.records) == 0 {
		return true
	}

	p := res.pulled
	t.inlet.window.observe(t.began, len(p.body), now, 0, timed)
	t.late = timed && now.Sub(t.began.at) > 2*t.inlet.window.target(0)
	t.inlet.guess = max(t.inlet.guess, len(p.body))
	t.each = pullSize{len(p.body) / res.found, p.memory / len(p.records)}
	if !t.fits(p.memory) {
		t.backlog = true
		return false
	}
	t.backlog = res.Next < res.Max && !slow
	t.held += p.memory
	t.charge(p.memory)
	return true
}

// pullThrough is the pull of a consumer. The caller releases the memory of res.pulled at r.tap.
func (c *Client) pullThrough(ctx context.Context, r *pullRequest) (res *PullResult, err error) {
	if r.tap.first {
		r.suspend = 0 // it has a reservation, and the queue may be empty
	}
	for most := r.max; ; {
		res = nil
		if err = r.tap.acquire(ctx, most); err == nil {
			r.max = r.tap.count
			res, err = c.pull(ctx, r)
		}
		if r.tap.settle(res) {
			break
		}
	}
	if err != nil && ctx.Err() == nil {
		c.pullMisrouted(ctx, r.queue, err)
	}
	return res, err
}

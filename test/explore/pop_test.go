//go:build explore

package explore

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/ledger"
	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// popGroup consumes as clients of RocketMQ 5 do: its members share messages, not queues.
const popGroup = "Pops"

// poppers are the members of popGroup. One asks for messages that are invisible for a time; it acknowledges most, some of them late, forgets
// others, and gives others back. The other one keeps its messages for as long as it lives.
type poppers struct {
	w       *world
	members sync.WaitGroup
	cancel  context.CancelFunc
	hurry   atomic.Bool // they acknowledge at once

	mu     sync.Mutex
	of     map[string]*promised // by the place of a message, and its body
	broken error                // the first promise that was
}

// promised is what the group was promised of a message.
type promised struct {
	times  int       // how often it came
	at     time.Time // of its newest delivery
	hidden *entry    // it does not come before due; nil: nobody has promised that
	due    time.Time
	acked  *entry // it does not come at all
}

// hand is a message that a member has. One with a delivery time may be there twice after a crash: then each copy is a message.
type hand struct {
	place   string
	body    string
	queue   int32
	offset  int64
	receipt string
	acked   time.Time // when it will be acknowledged; zero: it was forgotten
}

func newPoppers(w *world) *poppers {
	return &poppers{w: w, of: map[string]*promised{}}
}

func (p *poppers) start(seed uint64) {
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(context.Background())
	for i, act := range []func(ctx context.Context, rng *rand.Rand){p.forgetful, p.faithful} {
		p.members.Go(func() { act(ctx, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
}

func (p *poppers) stop() {
	if p.cancel != nil {
		p.cancel()
		p.members.Wait()
	}
}

const (
	popTick = 200 * time.Millisecond
	// patient is how often a message comes at most before it is acknowledged at once: after 17 times it would be a dead letter.
	patient = 4
	// slack is what may pass in a broker between its looks at the clock.
	slack = time.Second
)

// forgetful is a member whose messages are invisible for 2 to 20 seconds.
func (p *poppers) forgetful(ctx context.Context, rng *rand.Rand) {
	var later []hand
	for now := range run.Ticks(ctx, popTick) {
		leader := p.w.leader()
		if leader == nil {
			continue
		}
		later = slices.DeleteFunc(later, func(h hand) bool {
			due := !now.Before(h.acked)
			if due {
				p.ack(leader, h)
			}
			return due
		})
		invisible := time.Duration(2+rng.IntN(19)) * time.Second
		got, _ := p.pop(leader, invisible, time.Duration(rng.IntN(2))*time.Second) // it comes again
		for _, h := range got {
			switch do := rng.IntN(10); {
			case do < 6 || p.hurry.Load() || p.came(h) >= patient:
				p.ack(leader, h)
			case do < 8: // sometimes too late
				h.acked = now.Add(time.Duration(rng.Int64N(int64(invisible * 5 / 4))))
				later = append(later, h)
			case do == 8:
				p.hide(leader, h, time.Duration(rng.IntN(6))*time.Second)
			}
		}
	}
}

// settles is longer than any message is invisible to members that live, the ones whose delivery is in doubt included.
const settles = 70 * time.Second

// keeps is how long a message stays at least with a member that lives and may not have got it.
const keeps = 25 * time.Second

// faithful is a member that keeps its messages while it lives. It asks with the same name until it has got messages, as official clients do.
func (p *poppers) faithful(ctx context.Context, rng *rand.Rand) {
	const id = "faithful"
	attempt := 0
	var beat time.Time
	var has []hand
	for now := range run.Ticks(ctx, popTick) {
		leader := p.w.leader()
		if leader == nil {
			continue
		}
		if now.Sub(beat) > 2*time.Second {
			beat = now
			req := codec.NewRequest(codec.RequestHeartBeat)
			req.Body = codec.EncodeBody(codec.HeartbeatData{ClientID: id, ConsumerDataSet: []codec.ConsumerData{{
				GroupName: popGroup, ConsumeType: codec.ConsumePassively, MessageModel: codec.Clustering, ConsumeFromWhere: codec.ConsumeFromLastOffset,
				SubscriptionDataSet: []protocol.SubscriptionData{{Topic: topic, SubString: "*", ExpressionType: protocol.ExpressionTag, TagsSet: []string{}, CodeSet: []int32{}}},
			}}})
			_, _ = p.w.clients.Call(leader, req) // the next one comes soon
		}
		has = slices.DeleteFunc(has, func(h hand) bool {
			return !now.Before(h.acked) && p.ack(leader, h)
		})
		got, err := p.pop(leader, keeps, time.Second, "holdFor", id, "attemptId", fmt.Sprint("try-", attempt))
		if err == nil && len(got) > 0 {
			attempt++
		}
		for _, h := range got {
			// After a failed call the member may still hold the message.
			if !p.hurry.Load() && rng.IntN(8) == 0 && p.came(h) < patient && p.hide(leader, h, time.Duration(rng.IntN(6))*time.Second) {
				continue
			}
			h.acked = now.Add(time.Duration(rng.IntN(4)) * time.Second)
			has = append(has, h)
		}
	}
	if leader := p.w.leader(); leader != nil {
		_, _ = p.w.clients.Call(leader, request(codec.RequestUnregisterClient, "clientID", id, "consumerGroup", popGroup)) // else its connection says so
	}
}

// promise notes what a node has said about a message.
func (b *books) promise(kind string, by *machine) *entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := &entry{kind: kind, told: alone, at: time.Now(), by: by, pos: math.MaxInt64}
	if b.w.set.topology.failsOver() {
		e.told = stored
	}
	if st := by.Status(); st.Role == replication.Leader { // else it has just ended, or another one leads: then it may have been said too late
		e.pos = st.Written - 1
	}
	b.entries = append(b.entries, e)
	b.secondMaster(e)
	return e
}

// holds reports whether a promise is in force.
func (b *books) holds(e *entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return e != nil && e.excused == "" && !b.split
}

// pop asks for messages and judges those that come.
func (p *poppers) pop(leader *machine, invisible, poll time.Duration, more ...string) ([]hand, error) {
	p.w.books.note(leader)
	initMode := "1" // at the end, unless the queue's first message is on the disk
	if p.w.set.tier {
		initMode = "0"
	}
	req := request(codec.RequestPopMessage, append([]string{
		"consumerGroup", popGroup, "topic", topic, "queueId", "-1", "maxMsgNums", "8", "invisibleTime", strconv.FormatInt(invisible.Milliseconds(), 10),
		"pollTime", strconv.FormatInt(poll.Milliseconds(), 10), "bornTime", strconv.FormatInt(time.Now().UnixMilli(), 10), "initMode", initMode,
	}, more...)...)
	resp, err := p.w.clients.Call(leader, req)
	if err != nil {
		return nil, err
	}
	switch protocol.ResponseCode(resp.Code) {
	case protocol.ResponseSuccess:
	case protocol.ResponsePollingTimeout, protocol.ResponseTopicNotExist:
		return nil, nil
	default:
		return nil, resp.Err()
	}
	var h codec.PopMessageResponse
	if err := codec.DecodeExt(resp, &h); err != nil {
		return nil, err
	}
	p.w.books.note(leader) // a second master may have been promoted meanwhile, and given out the same receipts
	hidden := p.w.books.promise("hidden", leader)
	var all []hand
	for b := resp.Body; len(b) > 0; {
		var r message.Record
		if err := message.ParseRecord(b, &r); err != nil {
			return nil, err
		}
		b = b[r.Size:]
		got := hand{body: string(r.Body), queue: r.QueueID, offset: r.QueueOffset}
		got.place = fmt.Sprintf("%s %d %d", got.body, got.queue, got.offset)
		got.receipt = fmt.Sprintf("%d %d %d %d 0 a %d %d", r.QueueOffset, h.PopTime, h.InvisibleTime, h.ReviveQid, r.QueueID, r.QueueOffset)
		at := time.UnixMilli(h.PopTime)
		p.judge(&got, at, leader)
		p.mu.Lock()
		s := p.of[got.place]
		s.times++
		if !at.Before(s.at) {
			s.at, s.hidden, s.due = at, hidden, at.Add(invisible)
		}
		p.mu.Unlock()
		all = append(all, got)
	}
	return all, nil
}

// judge notes a promise that a delivery breaks.
func (p *poppers) judge(h *hand, at time.Time, leader *machine) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.of[h.place]
	if s == nil {
		s = &promised{}
		p.of[h.place] = s
	}
	if at.Before(s.at) { // its response has waited for the disk for so long that a later delivery has overtaken it
		return
	}
	last := &ledger.Delivery{Taken: s.at}
	if p.w.books.holds(s.acked) {
		last.Acked = s.at // so that a pop which overlaps the acknowledgement counts too
	}
	if p.w.books.holds(s.hidden) {
		last.Hidden = s.due.Add(-slack)
	}
	d := &ledger.Delivery{Taken: at, Arrived: at}
	if kind := d.Breaks(last); kind != "" {
		err := broken(string(kind), "%s at offset %d of queue %d came from %s as %v, after %v", h.body, h.offset, h.queue, leader.ID, d, last)
		p.w.log.note("%v", err)
		if p.broken == nil {
			p.broken = err
		}
	}
}

// came is how often a message came.
func (p *poppers) came(h hand) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of[h.place].times
}

// ack acknowledges a message, and reports whether that is known to be done with, one way or the other.
func (p *poppers) ack(leader *machine, h hand) bool {
	resp, err := p.w.clients.Call(leader, request(codec.RequestAckMessage, "consumerGroup", popGroup, "topic", topic, "queueId", strconv.Itoa(int(h.queue)),
		"offset", strconv.FormatInt(h.offset, 10), "extraInfo", h.receipt))
	switch {
	case err != nil:
		p.w.books.finish(popGroup, h.body)
		return false
	case resp.Code == int32(protocol.ResponseSuccess):
		e := p.w.books.promise("acknowledged", leader)
		p.w.books.finish(popGroup, h.body)
		p.mu.Lock()
		p.of[h.place].acked = e
		p.mu.Unlock()
		return true
	}
	if resp.Code == int32(protocol.ResponseServiceNotAvailable) || resp.Code == int32(protocol.ResponseSystemError) { // it may be in the log all the same
		p.w.books.finish(popGroup, h.body)
	}
	return resp.Code == int32(protocol.ResponseNoMessage)
}

// hide lets a message come again after a time, and reports whether that is confirmed.
func (p *poppers) hide(leader *machine, h hand, d time.Duration) bool {
	asked := time.Now()
	p.mu.Lock()
	s := p.of[h.place]
	times := s.times
	s.hidden = nil // from now on it may come
	p.mu.Unlock()
	resp, err := p.w.clients.Call(leader, request(codec.RequestChangeMessageInvisibleTime, "consumerGroup", popGroup, "topic", topic, "queueId", strconv.Itoa(int(h.queue)),
		"offset", strconv.FormatInt(h.offset, 10), "extraInfo", h.receipt, "invisibleTime", strconv.FormatInt(d.Milliseconds(), 10)))
	var e *entry
	if err == nil && resp.Code == int32(protocol.ResponseSuccess) {
		e = p.w.books.promise("hidden", leader)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.times == times { // else somebody has it
		s.hidden, s.due = e, asked.Add(d)
	}
	return e != nil
}

// settle waits until the members have acknowledged all there is. They live on meanwhile: what one of them holds and has not got is to come again.
func (p *poppers) settle() error {
	p.hurry.Store(true)
	time.Sleep(settles)
	p.stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.broken
}

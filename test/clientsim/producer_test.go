//go:build clientsim

package clientsim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"rmq/client"
	"rmq/remoting/protocol"
)

// send is the record of one message.
type send struct {
	id    int32 // from 1 on; travels as Message.Flag
	by    *producer
	key   string // "": any queue. Only one goroutine uses a key.
	body  []byte
	began time.Time

	ended  time.Time // zero until the outcome
	err    error
	queue  client.MessageQueue
	offset int64
}

func (s *send) acknowledged() bool { return !s.ended.IsZero() && s.err == nil }

func (s *send) String() string {
	return fmt.Sprintf("message %d (%s, AutoBatch %v, key %q, %d bytes, sent %s)",
		s.id, s.by.ip, s.by.autoBatch, s.key, len(s.body), s.began.UTC().Format("04:05.000"))
}

// producer sends to one topic.
type producer struct {
	*app
	api       *client.Producer
	topic     *topic
	autoBatch bool
	limit     time.Duration // of a send
	callback  func(s *send) // the application's part of each callback; may be nil
}

func (a *app) newProducer(tp *topic, autoBatch bool, c protocol.Compression) *producer {
	api, err := a.client.NewProducer(client.ProducerOptions{Group: "producers", AutoBatch: autoBatch, Compression: c})
	must(err)
	return &producer{app: a, api: api, topic: tp, autoBatch: autoBatch, limit: timeout}
}

const defaultCompression protocol.Compression = 0

func (t *trial) drawCompression() protocol.Compression {
	return pick(t.rng, defaultCompression, defaultCompression, defaultCompression, protocol.CompressionLZ4, protocol.CompressionZstd)
}

func (p *producer) begin(key string, body []byte) (s *send, m *client.Message, opts []client.SendOption) {
	s = &send{by: p, key: key, body: body, began: time.Now()}
	p.t.locked(func() {
		p.t.sends = append(p.t.sends, s)
		s.id = int32(len(p.t.sends))
	})
	if key != "" {
		opts = append(opts, client.ByShardingKey())
	}
	// The copy makes a body that the client keeps show on the heap.
	return s, &client.Message{Topic: p.topic.name, Body: bytes.Clone(body), Flag: s.id, ShardingKey: key}, opts
}

func (p *producer) end(s *send, res *client.SendResult, err error) {
	var again bool
	p.t.locked(func() {
		again = !s.ended.IsZero()
		s.ended = time.Now()
		s.err = err
		if err == nil {
			s.queue, s.offset = res.Queue, res.QueueOffset
		}
	})
	if again {
		p.t.violate(callsEnd, "%v has two outcomes", s)
	}
}

func (p *producer) send(key string, body []byte) {
	s, m, opts := p.begin(key, body)
	p.t.within(p.limit, "Send", func() {
		res, err := p.api.Send(forever, m, opts...)
		p.end(s, res, err)
	})
}

func (p *producer) sendAsync(key string, body []byte) {
	s, m, opts := p.begin(key, body)
	// This clock stops while callbacks run.
	clock := func() time.Time { return time.Now().Add(-p.busy()) }
	returned := make(chan time.Time, 1)
	done := func(res *client.SendResult, err error) {
		if len(returned) > 0 {
			if took := clock().Sub(<-returned); took > p.limit {
				p.t.violate(callsEnd, "%v was called back %v after SendAsync returned, beyond other callbacks: %v", s, took, err)
			}
		}
		p.end(s, res, err)
		if p.callback != nil {
			p.work(func() { p.callback(s) })
		}
	}
	p.t.measure("SendAsync", func() {
		if err := p.api.SendAsync(forever, m, done, opts...); err != nil {
			p.end(s, nil, err)
		}
	})
	returned <- clock()
}

// load is a pattern of sends. The same load sends the same messages.
type load struct {
	seed         uint64
	messages     int
	goroutines   int
	asyncPercent int
	keyedPercent int
	keys         int           // of each goroutine
	burst        int           // messages of a goroutine between pauses
	spread       time.Duration // the sum of a goroutine's pauses
	bodies       bodies
}

func (t *trial) drawLoad(messages int, spread time.Duration) load {
	return load{
		seed:         t.rng.Uint64(),
		messages:     messages,
		goroutines:   pick(t.rng, 1, 2, 4),
		asyncPercent: pick(t.rng, 0, 80, 100, 100),
		keyedPercent: pick(t.rng, 0, 0, 50, 100),
		keys:         pick(t.rng, 1, 3, 16),
		burst:        pick(t.rng, 1, 5, 20),
		spread:       spread,
		bodies:       t.drawBodies(),
	}
}

// run makes the calls of a load. It does not wait for callbacks.
func (p *producer) run(l load) {
	p.t.note("%s, AutoBatch %v, %d bytes/s, sends %+v", p.ip, p.autoBatch, p.link.rate, l)
	each := l.messages / l.goroutines
	var senders sync.WaitGroup
	for g := range l.goroutines {
		rng := rand.New(rand.NewPCG(l.seed, uint64(g)))
		senders.Go(func() {
			for i := 1; i <= each; i++ {
				key := ""
				if rng.IntN(100) < l.keyedPercent {
					key = fmt.Sprint(g, "-", rng.IntN(l.keys))
				}
				if rng.IntN(100) < l.asyncPercent {
					p.sendAsync(key, l.bodies.draw(rng))
				} else {
					p.send(key, l.bodies.draw(rng))
				}
				if i%l.burst == 0 {
					time.Sleep(l.spread * time.Duration(l.burst) / time.Duration(each))
				}
			}
		})
	}
	senders.Wait()
}

// find returns copies of the sends that match. It calls match under mu.
func (t *trial) find(match func(*send) bool) (found []*send) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.sends {
		if match(s) {
			found = append(found, new(*s))
		}
	}
	return found
}

func (p *producer) failures() []*send {
	return p.t.find(func(s *send) bool { return s.by == p && s.err != nil })
}

// settle waits until every send has an outcome.
func (t *trial) settle() {
	open := func(s *send) bool { return s.ended.IsZero() }
	if !t.await(patience, func() bool { return !slices.ContainsFunc(t.sends, open) }) {
		t.violate(callsEnd, "%d sends never get an outcome", len(t.find(open)))
	}
}

// checkStored compares the outcomes of all sends with the queues of the brokers.
func (t *trial) checkStored() {
	sends := t.find(func(*send) bool { return true })
	if len(sends) == 0 {
		return
	}
	stored := map[client.MessageQueue][]int32{}
	topics := map[*topic]bool{}
	for _, s := range sends {
		topics[s.by.topic] = true
	}
	for tp := range topics {
		for _, q := range tp.queues {
			stored[q] = t.stored(q)
			t.checkOrder(q, stored[q], sends)
		}
	}
	for _, s := range sends {
		if ids := stored[s.queue]; s.acknowledged() && (s.offset >= int64(len(ids)) || ids[s.offset] != s.id) {
			t.violate(atLeastOnce, "%v was acknowledged at offset %d of %v, and is not there", s, s.offset, s.queue)
		}
	}
}

func (t *trial) checkOrder(q client.MessageQueue, ids []int32, sends []*send) {
	type stream struct {
		by  *producer
		key string
	}
	last := map[stream]int32{}
	for _, id := range ids {
		if id == 0 {
			continue
		}
		s := sends[id-1]
		of := stream{s.by, s.key}
		switch {
		case errors.As(s.err, new(*client.UnknownOutcomeError)):
		case s.err != nil:
			t.violate(inOrder, "%v is stored, but its error is not an unknown outcome: %v", s, s.err)
		case s.key != "" && id < last[of]:
			t.violate(inOrder, "%v is stored after message %d of its key in %v", s, last[of], q)
		default:
			last[of] = id
		}
	}
}

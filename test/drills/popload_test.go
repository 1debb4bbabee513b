//go:build drills

package drills

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/fault"
	"rmq/internal/lab/ledger"
	v2 "rmq/internal/wire/v2"
	"rmq/test/internal/client5"
)

const (
	popTopic = "Popped"
	popGroup = "Pops"

	leastInvisible = 10 * time.Second // that a receive may ask for
	// clockStep covers that brokers count in milliseconds, and may add one to tell two deliveries apart.
	clockStep = 3 * time.Millisecond
)

// The calls that a fault falls into.
const (
	inReceive = iota
	inAck
	inRenewal
	popCalls
)

// popLoad is producers and a group of consumers that speak gRPC, with a record of what each of them saw.
type popLoad struct {
	workers   sync.WaitGroup
	producers sync.WaitGroup
	ending    atomic.Bool             // producers stop, and consumers acknowledge everything at once
	begins    [popCalls]chan struct{} // a consumer signals here, if somebody listens, just before such a call
	acks      atomic.Int64            // that brokers have confirmed
	newest    atomic.Int64            // when the newest confirmed acknowledgement began, ns

	history ledger.History

	mu       sync.Mutex
	attempts map[string]int // the highest that a broker has counted, by message
}

// startPopLoad runs the load until the test ends. Its clients begin at different addresses.
func startPopLoad(t testing.TB, seed uint64, broker string, addrs []string) *popLoad {
	l := &popLoad{attempts: map[string]int{}}
	for i := range l.begins {
		l.begins[i] = make(chan struct{})
	}
	const producers, simple, push = 2, 6, 2
	ctx, cancel := context.WithCancel(t.Context())
	for i := range producers + simple + push {
		c := client5.New(t, fmt.Sprint("client-", i), broker, slices.Concat(addrs[i%len(addrs):], addrs[:i%len(addrs)])...)
		w := client5.Wish{Group: popGroup, Topic: popTopic, Most: 4, Poll: time.Second}
		switch {
		case i < producers:
			l.producers.Go(func() { l.produce(ctx, c) })
			continue
		case i < producers+simple:
			w.Invisible = leastInvisible
		}
		l.workers.Go(func() { l.consume(ctx, c, w, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
	t.Cleanup(func() {
		cancel()
		l.producers.Wait()
		l.workers.Wait()
	})
	return l
}

// popPace is the time between two messages of a producer, and before a consumer repeats a call that has failed.
const popPace = 10 * time.Millisecond

func (l *popLoad) produce(ctx context.Context, c *client5.Client) {
	for i := 0; !l.ending.Load() && run.Sleep(ctx, popPace, nil); i++ {
		id := fmt.Sprint(c.ID, "-", i)
		l.history.Send(ledger.Message{ID: id})
		if c.Send(ctx, popTopic, id, []byte(id)) == nil {
			l.history.Ack(id)
		}
	}
}

func (l *popLoad) signal(call int) {
	select {
	case l.begins[call] <- struct{}{}:
	default:
	}
}

func (l *popLoad) consume(ctx context.Context, c *client5.Client, w client5.Wish, rnd *rand.Rand) {
	for attempt := 0; ctx.Err() == nil; {
		if w.Invisible == 0 { // push consumers ask under the same name until they get an answer
			w.Attempt = strconv.Itoa(attempt)
		}
		l.signal(inReceive)
		all, err := c.Receive(ctx, w)
		if err != nil {
			run.Sleep(ctx, popPace, nil)
			continue
		}
		attempt++
		receipts := l.note(all, w)
		for i, m := range all {
			l.work(ctx, c, w, m, receipts[i], rnd.IntN(100))
		}
	}
}

// takenAt reads from the receipt of a message when the broker gave it out.
func takenAt(m *v2.Message) time.Time {
	millis, _ := strconv.ParseInt(strings.Fields(m.SystemProperties.GetReceiptHandle())[1], 10, 64) // a number
	return time.UnixMilli(millis)
}

// delivery returns the record of a message that has just arrived.
func delivery(w client5.Wish, m *v2.Message) ledger.Delivery {
	return ledger.Delivery{Group: w.Group, Taken: takenAt(m), Arrived: time.Now(), Hidden: takenAt(m).Add(w.Invisible - clockStep)}
}

// note records the messages of an answer.
func (l *popLoad) note(all []*v2.Message, w client5.Wish) (receipts []ledger.Receipt) {
	for _, m := range all {
		id := string(m.Body)
		receipts = append(receipts, l.history.Deliver(id, delivery(w, m)))
		l.mu.Lock()
		l.attempts[id] = max(l.attempts[id], int(m.SystemProperties.GetDeliveryAttempt()))
		l.mu.Unlock()
	}
	return receipts
}

// work handles one message. luck, from 0 to 99, chooses how.
func (l *popLoad) work(ctx context.Context, c *client5.Client, w client5.Wish, m *v2.Message, record ledger.Receipt, luck int) {
	switch {
	case l.ending.Load():
	case luck < 3 && w.Invisible > 0: // forgotten
		return
	case luck < 6: // forgotten, and invisible for longer than at first
		l.renew(ctx, c, w, m, record, leastInvisible+5*time.Second)
		return
	case luck < 12: // given back
		l.renew(ctx, c, w, m, record, time.Duration(luck)*100*time.Millisecond)
		return
	case luck < 40:
		l.renew(ctx, c, w, m, record, leastInvisible)
	}
	record(func(d *ledger.Delivery) { d.Finished = true })
	var began time.Time
	err := l.insist(ctx, inAck, w, func() error {
		began = time.Now()
		return c.Ack(ctx, w, m)
	})
	if err != nil {
		return
	}
	record(func(d *ledger.Delivery) { d.Acked = time.Now().Add(clockStep) })
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acks.Add(1)
	l.newest.Store(max(l.newest.Load(), began.UnixNano()))
}

// insist makes a call. A push consumer repeats it until the broker has decided, as the official ones do; a simple consumer gives up.
func (l *popLoad) insist(ctx context.Context, call int, w client5.Wish, f func() error) error {
	for {
		l.signal(call)
		err := f()
		if err == nil || w.Invisible > 0 || client5.CodeOf(err) == v2.Code_INVALID_RECEIPT_HANDLE || !run.Sleep(ctx, popPace, nil) {
			return err
		}
	}
}

func (l *popLoad) renew(ctx context.Context, c *client5.Client, w client5.Wish, m *v2.Message, record ledger.Receipt, invisible time.Duration) {
	due := time.Now().Add(invisible - clockStep)
	err := l.insist(ctx, inRenewal, w, func() error { return c.Renew(ctx, w, m, invisible) })
	record(func(d *ledger.Delivery) {
		if err == nil || due.Before(d.Hidden) { // a call that has failed may have taken effect
			d.Hidden = due
		}
	})
}

// countRepeats counts the deliveries that break no guarantee, but cost work.
func (l *popLoad) countRepeats(r *fault.PopRun) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, attempts := range l.attempts {
		all := l.history.Deliveries(popGroup, id)
		r.Unanswered += max(attempts-len(all), 0)
		for _, d := range all[:len(all)-1] {
			if d.Finished {
				r.Doubles++
			}
		}
	}
}

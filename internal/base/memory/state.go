package memory

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
)

// kind decides when a piece of state is rejected.
type kind int

const (
	name      kind = iota // lasts until it is deleted
	place                 // the same, but a consumer of an existing topic needs it, so it is rejected later
	client                // lasts while a client is connected
	statistic             // is dropped when other state needs the memory
)

// Price is the memory of one piece of state, at its largest in usual use.
type Price struct {
	Of    string // for the manual
	Bytes int64
	kind  kind
}

// The prices.
var (
	Idle         = &Price{"an idle broker", 5 * mib, name}
	Buffer       = &Price{"", 1, name} // for state whose size is known
	Topic        = &Price{"a topic", 2816, name}
	Queue        = &Price{"each of its queues", 640, name}
	Group        = &Price{"a consumer group, without its retry topic", 1536, name}
	Subscription = &Price{"a topic that a group consumes", 384, place}
	Place        = &Price{"each queue of that topic", 128, place}
	PopPlace     = &Price{"more for each queue if the group pops", 640, place}
	Delivery     = &Price{"a popped message that is not acknowledged", 96, name}
	LiteTopic    = &Price{"a lite topic", 96, name}
	LiteReader   = &Price{"a subscription to a lite topic", 384, name}
	Timer        = &Price{"a timed message that is nearly due", 40, name}

	Connection  = &Price{"a remoting connection", 12 << 10, client}
	Encryption  = &Price{"more for TLS", 10 << 10, client}
	GRPCClient  = &Price{"a gRPC connection, with its client", 64 << 10, client}
	GRPCStream  = &Price{"a gRPC receive or telemetry stream", 16 << 10, client}
	WaitingPull = &Price{"a pull that waits", 448, client}
	WaitingPop  = &Price{"a pop that waits", 2 << 10, client}

	Rates      = &Price{"the statistics of a group in a topic", 2560, statistic}
	QueueRates = &Price{"more for each queue", 1792, statistic}
	Chart      = &Price{"a line of the console's charts", 1664, statistic}

	Prices = []*Price{
		Idle, Topic, Queue, Group, Subscription, Place, PopPlace, Delivery, LiteTopic, LiteReader, Timer,
		Connection, Encryption, GRPCClient, GRPCStream, WaitingPull, WaitingPop, Rates, QueueRates, Chart,
	}
)

// Bill is the memory of several pieces of state.
type Bill struct{ Lasting, Clients, Statistics int64 }

// Add adds n pieces.
func (b *Bill) Add(p *Price, n int) {
	switch bytes := p.Bytes * int64(n); p.kind {
	case client:
		b.Clients += bytes
	case statistic:
		b.Statistics += bytes
	default:
		b.Lasting += bytes
	}
}

// Sum returns all bytes.
func (b Bill) Sum() int64 { return b.Lasting + b.Clients + b.Statistics }

// ledger has the state of a broker by its prices. Lasting state is counted again periodically, so that no deletion, reload or
// change of leader can forget a refund. What is admitted in between is charged at once.
type ledger struct {
	admitting           sync.Mutex
	lasting, statistics atomic.Int64
	admitted            atomic.Int64 // the part of lasting that was charged since the count began
	clients             atomic.Int64
}

// Recount replaces the lasting state and the statistics by what count adds up.
func (b *Budget) Recount(count func(*Bill)) {
	var bill Bill
	b.admitted.Store(0)
	count(&bill)
	b.admitting.Lock()
	defer b.admitting.Unlock()
	b.lasting.Store(bill.Lasting + b.admitted.Load())
	b.statistics.Store(bill.Statistics)
}

// Charge adds n pieces of the state of clients, or of statistics, whether or not they fit. n is negative when they end.
func (b *Budget) Charge(p *Price, n int) {
	switch {
	case b.Limit == 0:
	case p.kind == client:
		b.clients.Add(p.Bytes * int64(n))
	default:
		b.statistics.Add(p.Bytes * int64(n))
	}
}

// State returns all that is charged.
func (b *Budget) State() Bill {
	return Bill{b.lasting.Load(), b.clients.Load(), b.statistics.Load()}
}

// room returns the bytes that state of a kind may still take. An eighth of the share stays for new clients, however much lasts.
func (b *Budget) room(k kind) int64 {
	if b.Limit == 0 {
		return math.MaxInt64
	}
	share := b.Limit.Of(State)
	s := b.State()
	switch k {
	case client:
		return max(share-s.Lasting, share/8) - s.Clients
	case statistic:
		return share - s.Sum()
	case name:
		s.Lasting += share / 32
	case place:
	}
	return share - s.Lasting - s.Clients - share/8
}

// Fits reports whether there is memory for one more piece of state.
func (b *Budget) Fits(p *Price) bool { return b.room(p.kind) >= p.Bytes }

// Lacks returns nil if one more piece fits, and else why there is no memory for what.
func (b *Budget) Lacks(p *Price, what string) error {
	if b.Fits(p) {
		return nil
	}
	return b.lack(what)
}

// Admit charges a piece of lasting state with more bytes for its parts, or returns why there is no memory for what.
func (b *Budget) Admit(p *Price, more int64, what string) error {
	b.admitting.Lock()
	defer b.admitting.Unlock()
	bytes := p.Bytes + more
	if b.room(p.kind) < bytes {
		return b.lack(what)
	}
	b.lasting.Add(bytes)
	b.admitted.Add(bytes)
	return nil
}

func (b *Budget) lack(what string) error {
	s := b.State()
	return &LackError{fmt.Sprintf("no memory for %s: topics, groups and pops take %d MiB and clients %d, their share of the %d MiB is %d: "+
		"raise the memory limit, or see mqadmin health", what, s.Lasting/mib, s.Clients/mib, b.Limit/mib, b.Limit.Of(State)/mib)}
}

// LackError is the error of [Budget.Lacks] and [Budget.Admit].
type LackError struct{ text string }

func (e *LackError) Error() string { return e.text }

package quota

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// Patience is the longest wait of a pull or pop that is not a long poll, and the debt from which sends are rejected.
	Patience = time.Second
	// burst is the time for which an idle quota saves up.
	burst = 250 * time.Millisecond
	// tick is the precision of waits.
	tick = 10 * time.Millisecond
	// limitedTime is the time for which a quota counts as limiting after it has delayed or rejected a request.
	limitedTime = 10 * time.Second
)

// Book has the state of the quotas of one broker. Requests without a quota never touch it. Safe for concurrent use.
type Book struct {
	// Rates returns a quota as it is set now. It is called under the lock of the book.
	Rates func(Account) Amount

	mu      sync.Mutex
	meters  map[Account]*meter
	busy    map[*meter]struct{} // those with waiting requests or responses
	waiting int                 // requests in all lines
	timer   *time.Timer
	closed  bool
}

// meter is a token bucket for messages and one for bytes. Debt is kept in those units, not as a time, so that a raised
// quota pays it off sooner.
type meter struct {
	Account
	rates           Amount
	messages, bytes float64 // the balance; 0 without a limit
	at              time.Time

	responses []response    // oldest first
	lastDue   time.Time     // of the response to the newest send
	lastDelay time.Duration // of that response
	hurried   int64         // see maxHurried
	line      []*request    // oldest first

	delayed   time.Duration
	rejected  int64
	limitedAt time.Time
}

// meters are those of some [Accounts], or nil.
type meters [len(Accounts{})]*meter

// metersOf returns the meters of accounts, brought up to now.
func (b *Book) metersOf(accounts Accounts, now time.Time) (all meters) {
	for i, a := range accounts {
		if a.Name == "" {
			continue
		}
		if b.meters[a] == nil {
			if b.meters == nil {
				b.meters = map[Account]*meter{}
				b.busy = map[*meter]struct{}{}
			}
			b.meters[a] = &meter{Account: a, at: now.Add(-Patience)}
		}
		all[i] = b.meters[a]
		b.refill(all[i], now)
	}
	return all
}

func (b *Book) refill(m *meter, now time.Time) {
	m.rates = b.Rates(m.Account)
	elapsed := max(now.Sub(m.at), 0)
	m.at = m.at.Add(elapsed)
	m.messages = refilled(m.messages, m.rates.Messages, elapsed)
	m.bytes = refilled(m.bytes, m.rates.Bytes, elapsed)
}

func refilled(balance float64, rate int64, elapsed time.Duration) float64 {
	if rate == 0 {
		return 0
	}
	return min(balance+float64(rate)*elapsed.Seconds(), max(float64(rate)*burst.Seconds(), 1))
}

// take lowers the balances. A negative amount is a refund.
func (all meters) take(n Amount) {
	for _, m := range all {
		if m != nil && m.rates.Messages > 0 {
			m.messages -= float64(n.Messages)
		}
		if m != nil && m.rates.Bytes > 0 {
			m.bytes -= float64(n.Bytes)
		}
	}
}

// ExceededError is the rejection of a request by a quota.
type ExceededError struct {
	Account
	Rates Amount
}

// Error implements error.
func (e *ExceededError) Error() string {
	var set []string
	if e.Rates.Messages > 0 {
		set = append(set, fmt.Sprintf("%s=%d", kinds[e.Kind].messages, e.Rates.Messages))
	}
	if e.Rates.Bytes > 0 {
		set = append(set, fmt.Sprintf("%s=%d", kinds[e.Kind].bytes, e.Rates.Bytes))
	}
	return fmt.Sprintf("the %s %s exceeds its quota of %s a second: %s less, or raise it",
		e.Kind.Owner(), e.Name, strings.Join(set, " and "), e.Kind.Action())
}

// Stated returns the send quota in the text of an [ExceededError], and the zero value for any other text. The Go client
// reads its rate from that text, so it has to keep each key=value between blanks.
func Stated(remark string) Amount {
	attributes := map[string]string{}
	for word := range strings.FieldsSeq(remark) {
		if key, value, ok := strings.Cut(word, "="); ok {
			attributes[key] = value
		}
	}
	return TopicSend.Rates(attributes)
}

func (m *meter) reject(now time.Time) error {
	m.rejected++
	m.limitedAt = now
	return &ExceededError{m.Account, m.rates}
}

// watch has the timer serve m until nothing waits there.
func (b *Book) watch(m *meter, now time.Time) {
	m.limitedAt = now
	b.busy[m] = struct{}{}
	if b.timer == nil {
		b.timer = time.AfterFunc(tick, b.tick)
	}
}

// tick ends the waits that are over.
func (b *Book) tick() {
	var ends []func()
	now := time.Now()
	b.mu.Lock()
	for m := range b.busy {
		ends = b.respond(ends, m, now)
		ends = b.serve(ends, m, now)
		if len(m.responses) == 0 && len(m.line) == 0 {
			delete(b.busy, m)
		}
	}
	if len(b.busy) == 0 {
		b.timer = nil
	} else if b.timer != nil {
		b.timer.Reset(tick)
	}
	b.mu.Unlock()
	runAll(ends)
}

func runAll(ends []func()) {
	for _, end := range ends {
		end()
	}
}

// Close ends all waits, and later ones at once.
func (b *Book) Close() {
	b.mu.Lock()
	b.closed = true
	if b.timer != nil {
		b.timer.Stop()
	}
	b.mu.Unlock()
	b.tick()
}

// Usage counts the delays and rejections of a quota since the broker started.
type Usage struct {
	Account
	Rates    Amount
	Delayed  time.Duration // of all requests together
	Rejected int64
	Limiting bool // it has delayed or rejected a request in the last 10 s
}

// Usage returns the quotas that requests have counted towards, by kind and name. It forgets those that were removed.
func (b *Book) Usage(now time.Time) (all []Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for a, m := range b.meters {
		_, busy := b.busy[m]
		if b.refill(m, now); m.rates != (Amount{}) {
			all = append(all, Usage{a, m.rates, m.delayed, m.rejected, busy || now.Sub(m.limitedAt) < limitedTime})
		} else if !busy {
			delete(b.meters, a)
		}
	}
	slices.SortFunc(all, func(x, y Usage) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name))
	})
	return all
}

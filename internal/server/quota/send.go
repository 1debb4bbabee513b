package quota

import (
	"slices"
	"time"
)

const (
	// maxDelay bounds the wait of a response. Clients give up after 3 s, and need a part of that for the network.
	maxDelay = 2500 * time.Millisecond
	// maxDebt bounds the debt that a send takes over. Batches above maxDelay would pile it up for as long as they come.
	maxDebt = 10 * time.Second
	// maxHurried bounds the bytes of the sends in a row whose delays are cut short, each with hurriedCost more than its body. Any
	// client can ask for that, and must not get much more than by one large batch.
	maxHurried  = 8 << 20
	hurriedCost = 64
)

// ExtMaxWait is the ext field of a send with the milliseconds for which a quota may delay it. The proxy sets it for the
// messages of a gRPC batch, which share one deadline.
const ExtMaxWait = "rmqMaxQuotaWait"

// Charge records the cost of a send. A send without a quota has the zero value.
type Charge struct {
	accounts Accounts
	amount   Amount
	slowest  ExceededError // the quota that sets due
	due      time.Time     // of the response; zero: at once
}

// response is a delayed response.
type response struct {
	since, due time.Time
	write      func()
}

// Send charges a send, whatever its size. It charges nothing and returns an [ExceededError] if a quota is in debt for more
// than [Patience] while an earlier response waits for it. So a lone synchronous producer is never rejected.
// The response waits no longer than limit; later sends wait for the rest.
func (b *Book) Send(accounts Accounts, n Amount, now time.Time, limit time.Duration) (Charge, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.metersOf(accounts, now)
	for _, m := range all {
		if m != nil && m.debt() > Patience.Seconds() && now.Before(m.lastDue) {
			return Charge{}, m.reject(now)
		}
	}

	c := Charge{accounts: accounts, amount: n}
	for _, m := range all {
		if m == nil {
			continue
		}
		delay := m.shorten(m.send(n), limit, n)
		m.lastDue = now.Add(delay)
		if delay > 0 && m.lastDue.After(c.due) {
			c.slowest = ExceededError{m.Account, m.rates}
			c.due = m.lastDue
		}
	}
	return c, nil
}

// send charges n, and returns the delay of its response.
func (m *meter) send(n Amount) time.Duration {
	m.messages = max(m.messages, -float64(m.rates.Messages)*maxDebt.Seconds())
	m.bytes = max(m.bytes, -float64(m.rates.Bytes)*maxDebt.Seconds())
	owed := m.debt() > 0
	meters{m}.take(n)
	// Delays grow in steps: the first sends of a client may have spent a part of their timeout on connecting.
	longest := min(max(m.lastDelay+Patience/2, Patience), maxDelay)
	if !owed {
		longest = Patience
	}
	m.lastDelay = time.Duration(min(m.debt(), longest.Seconds()) * float64(time.Second))
	return m.lastDelay
}

// shorten returns the delay of a send within its limit, as far as maxHurried allows.
func (m *meter) shorten(delay, limit time.Duration, n Amount) time.Duration {
	m.hurried += n.Bytes + n.Messages*hurriedCost
	switch {
	case limit >= min(delay, Patience):
		delay = min(delay, limit)
	case m.hurried <= maxHurried:
		return max(limit, 0)
	}
	m.hurried = 0
	return delay
}

// debt returns the seconds until no balance is negative.
func (m *meter) debt() float64 {
	return max(-m.messages/float64(max(m.rates.Messages, 1)), -m.bytes/float64(max(m.rates.Bytes, 1)), 0)
}

// Refund returns the charge of a send that was not stored.
func (b *Book) Refund(c *Charge) {
	if c.accounts.None() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.metersOf(c.accounts, time.Now())
	all.take(Amount{-c.amount.Messages, -c.amount.Bytes})
	for _, m := range all {
		if m != nil && !m.lastDue.After(c.due) {
			m.lastDue = time.Time{} // its response does not wait
		}
	}
	*c = Charge{}
}

// Delays reports whether the response has to go through [Book.Delay].
func (c *Charge) Delays() bool { return !c.due.IsZero() && time.Now().Before(c.due) }

// Remark names the quota that delays the response, for [Stated].
func (c *Charge) Remark() string { return c.slowest.Error() }

// Delay calls write when the response is due. write must not block. The debt bounds the waiting responses to those of
// one second of the quota.
func (b *Book) Delay(c *Charge, write func()) {
	now := time.Now()
	b.mu.Lock()
	waits := !b.closed && now.Before(c.due)
	if waits {
		m := b.metersOf(Accounts{c.slowest.Account}, now)[0]
		m.responses = append(m.responses, response{now, c.due, write})
		b.watch(m, now)
	}
	b.mu.Unlock()
	if !waits {
		write()
	}
}

// respond appends the responses of m that are due. They keep their order.
func (b *Book) respond(ends []func(), m *meter, now time.Time) []func() {
	n := 0
	for ; n < len(m.responses) && (b.closed || !now.Before(m.responses[n].due)); n++ {
		m.delayed += now.Sub(m.responses[n].since)
		ends = append(ends, m.responses[n].write)
	}
	m.responses = slices.Delete(m.responses, 0, n)
	return ends
}

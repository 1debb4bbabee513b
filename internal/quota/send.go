package quota

import (
	"slices"
	"time"
)

// Charge records the cost of a send. A send without a quota has the zero value.
type Charge struct {
	accounts Accounts
	amount   Amount
	slowest  Account   // the quota that sets due
	due      time.Time // of the response; zero: at once
}

// response is a delayed response.
type response struct {
	since, due time.Time
	write      func()
}

// Send charges a send, whatever its size, unless a quota is in debt for more than [Patience]. Then it charges none, and
// returns an [ExceededError].
func (b *Book) Send(accounts Accounts, n Amount, now time.Time) (Charge, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.metersOf(accounts, now)
	for _, m := range all {
		if m != nil && m.debt() > Patience.Seconds() {
			return Charge{}, m.reject(now)
		}
	}

	all.take(n)
	c := Charge{accounts: accounts, amount: n}
	longest := 0.0
	for _, m := range all {
		if m != nil && m.debt() > longest {
			longest = m.debt()
			c.slowest = m.Account
			c.due = now.Add(time.Duration(min(longest, Patience.Seconds()) * float64(time.Second)))
		}
	}
	return c, nil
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
	b.metersOf(c.accounts, time.Now()).take(Amount{-c.amount.Messages, -c.amount.Bytes})
	*c = Charge{}
}

// Delays reports whether the response has to go through [Book.Delay].
func (c *Charge) Delays() bool { return !c.due.IsZero() }

// Delay calls write when the response is due. write must not block. The debt bounds the waiting responses to those of
// one second of the quota.
func (b *Book) Delay(c *Charge, write func()) {
	now := time.Now()
	b.mu.Lock()
	waits := !b.closed && now.Before(c.due)
	if waits {
		m := b.metersOf(Accounts{c.slowest}, now)[0]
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

package quota

import (
	"errors"
	"slices"
	"time"
)

// maxWaiting bounds the requests in all lines.
const maxWaiting = 100_000

// Grant bounds the read of a pull or pop. Its first message goes out whatever its size. The zero value is no grant.
// Return it with [Book.Settle].
type Grant struct {
	Amount
	accounts Accounts
	reserved Amount
}

// Valid reports whether g has still to be settled.
func (g *Grant) Valid() bool { return !g.accounts.None() }

// Unreserved returns a grant of one message that is charged only if it is found. It is for a request that expects none.
func Unreserved(accounts Accounts) Grant {
	return Grant{Amount: Amount{1, 1}, accounts: accounts}
}

// Reserve grants up to want, unless a quota is used up or earlier requests wait for it.
func (b *Book) Reserve(accounts Accounts, want Amount, now time.Time) (Grant, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.metersOf(accounts, now)
	if all.blocking(nil) != nil {
		return Grant{}, false
	}
	return all.grant(accounts, want), true
}

// blocking returns a meter at which a request has to wait. It is first in the line of head, which may be nil.
func (all meters) blocking(head *meter) *meter {
	for _, m := range all {
		if m != nil && (m.empty() || head == nil && len(m.line) > 0) {
			return m
		}
	}
	return nil
}

func (m *meter) empty() bool {
	return m.rates.Messages > 0 && m.messages < 1 || m.rates.Bytes > 0 && m.bytes < 1
}

func (all meters) grant(accounts Accounts, want Amount) Grant {
	for _, m := range all {
		if m != nil && m.rates.Messages > 0 {
			want.Messages = min(want.Messages, int64(m.messages))
		}
		if m != nil && m.rates.Bytes > 0 {
			want.Bytes = min(want.Bytes, int64(m.bytes))
		}
	}
	all.take(want)
	return Grant{Amount: want, accounts: accounts, reserved: want}
}

// Settle charges what was delivered in place of what g has reserved, and ends g.
func (b *Book) Settle(g *Grant, used Amount) {
	if !g.Valid() {
		return
	}
	var ends []func()
	now := time.Now()
	b.mu.Lock()
	all := b.metersOf(g.accounts, now)
	all.take(Amount{used.Messages - g.reserved.Messages, used.Bytes - g.reserved.Bytes})
	for _, m := range all {
		if m != nil {
			ends = b.serve(ends, m, now)
		}
	}
	b.mu.Unlock()
	*g = Grant{}
	runAll(ends)
}

// ErrPollOver ends the wait of a long poll that has got no grant. Its client asks again.
var ErrPollOver = errors.New("the polling time is over while the request waits for its quota")

// Wait describes a request that [Book.Reserve] has turned down.
type Wait struct {
	Accounts Accounts
	Want     Amount
	// Over reports whether a long poll has ended. nil: the request is no long poll, and is rejected after [Patience].
	Over func(now time.Time) bool
	// End is called once, with a grant, [ErrPollOver] or an [ExceededError]. It must not block.
	End func(Grant, error)
}

// request is a Wait in a line.
type request struct {
	Wait
	since time.Time
}

// Wait puts a request at the end of the line.
func (b *Book) Wait(w Wait, now time.Time) {
	r := &request{w, now}
	b.mu.Lock()
	all := b.metersOf(w.Accounts, now)
	m := all.blocking(nil)
	var end func()
	switch {
	case m == nil:
		end = r.ending(all.grant(w.Accounts, w.Want), nil)
	case b.closed:
		end = r.ending(Grant{}, ErrPollOver)
	case b.waiting == maxWaiting:
		end = r.ending(Grant{}, m.reject(now))
	default:
		b.waiting++
		m.line = append(m.line, r)
		b.watch(m, now)
	}
	b.mu.Unlock()
	if end != nil {
		end()
	}
}

func (r *request) ending(g Grant, err error) func() {
	return func() { r.End(g, err) }
}

// serve appends the ends of the first requests in the line of m, as far as its balance goes.
func (b *Book) serve(ends []func(), m *meter, now time.Time) []func() {
	for len(m.line) > 0 {
		r := m.line[0]
		all := b.metersOf(r.Accounts, now)
		if m.empty() && !b.closed {
			break
		}
		m.line[0] = nil
		m.line = m.line[1:]
		switch other := all.blocking(m); {
		case b.closed:
			ends = append(ends, b.leave(m, r, now, Grant{}, ErrPollOver))
		case other == nil:
			ends = append(ends, b.leave(m, r, now, all.grant(r.Accounts, r.Want), nil))
		default:
			other.line = append(other.line, r)
			b.watch(other, now)
		}
	}
	return ends
}

func (b *Book) leave(m *meter, r *request, now time.Time, g Grant, err error) func() {
	b.waiting--
	m.delayed += now.Sub(r.since)
	m.limitedAt = now
	return r.ending(g, err)
}

// Sweep ends the waits of requests whose time is over. It must be called periodically.
func (b *Book) Sweep(now time.Time) {
	var ends []func()
	b.mu.Lock()
	for m := range b.busy {
		m.line = slices.DeleteFunc(m.line, func(r *request) bool {
			var err error
			switch {
			case r.Over == nil && now.Sub(r.since) >= Patience:
				err = m.reject(now)
			case r.Over != nil && r.Over(now):
				err = ErrPollOver
			default:
				return false
			}
			ends = append(ends, b.leave(m, r, now, Grant{}, err))
			return true
		})
	}
	b.mu.Unlock()
	runAll(ends)
}

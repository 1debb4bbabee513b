// Package longpoll holds requests that wait for messages. Pulls, pops and pops of lite topics share it; each
// has its own rule for the messages that wake it.
package longpoll

import (
	"time"

	"rmq/internal/wire/acl"
	"rmq/internal/wire/remoting"
)

// maxPollMillis bounds the wait of any request, in milliseconds.
const maxPollMillis = 10 * 60 * 1000

// Time returns for how long a request waits that asks for so many milliseconds.
func Time(millis int64) time.Duration {
	return time.Duration(min(millis, maxPollMillis)) * time.Millisecond
}

// Poll is what each request that waits for messages has: pulls, pops, and pops of lite topics. It decides when the wait
// ends without a message.
type Poll struct {
	conn     *remoting.Conn
	guard    *acl.Guard
	rules    *acl.Rules // of access control, when the request came
	deadline time.Time
}

// New begins a wait on a connection. rules have admitted the request.
func New(c *remoting.Conn, guard *acl.Guard, rules *acl.Rules, deadline time.Time) Poll {
	return Poll{conn: c, guard: guard, rules: rules, deadline: deadline}
}

// Deadline returns the end of the wait.
func (p *Poll) Deadline() time.Time { return p.deadline }

// Left returns the time until the deadline.
func (p *Poll) Left() time.Duration {
	return time.Until(p.deadline)
}

// Over reports whether the request has no reason to wait any longer: its time has run out, or its connection has ended.
// A change of users or policies ends the wait too, so that the client's rights are checked again with its next request.
func (p *Poll) Over(now time.Time) bool {
	select {
	case <-p.conn.Done():
		return true
	default:
		return !now.Before(p.deadline) || p.guard.Rules() != p.rules
	}
}

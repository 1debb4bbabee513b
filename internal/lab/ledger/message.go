package ledger

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Response is the result of a send, as its sender saw it.
type Response int

// The responses.
const (
	Unknown      Response = iota // the message may be stored
	Acknowledged                 // it must be
	Rejected                     // it must not be
)

// Transaction is the decision of a sender on a half message. It is zero for other messages.
type Transaction int

// The states of a transaction. Readers may see only a committed one.
const (
	Open Transaction = iota + 1
	Committed
	RolledBack
)

// Place is the address of a stored message. The zero Place is not compared.
type Place struct {
	Queue  string
	Offset int64
	Pos    int64 // in the log; a suite sets it everywhere or nowhere
}

// Unlimited is the [Message.Repeats] of a message that is stored at least once.
const Unlimited = math.MaxInt

// Message is the sender's record of one message. It determines what readers may and must see.
type Message struct {
	ID          string
	Response    Response
	Transaction Transaction
	Due         time.Time // no reader may see it in an earlier millisecond
	Batch       string    // ID of the first message of its batch, whose fate it shares

	Place           Place     // in the response
	Sent, Responded time.Time // needed only with a Place

	// A suite sets these from the mode and the faults that it has injected.
	Excuse  string // why it may be missing
	Repeats int    // how many further copies may be stored
}

// Copy is a message as a reader found it in a queue.
type Copy struct {
	Place  Place
	Stored time.Time // needed only for a message with a due time
}

// Delivery is one time that a consumer group got a message.
type Delivery struct {
	Group   string
	Place   Place     // if set, the message must stay there
	Taken   time.Time // by the broker
	Arrived time.Time // at the consumer

	Hidden   time.Time // the next delivery must not arrive earlier
	Finished bool      // the consumer is done, whether or not its acknowledgement arrived
	Acked    time.Time // the broker must not take it from then on; zero: it has confirmed nothing
}

const clock = "15:04:05.000"

func (d *Delivery) String() string {
	return fmt.Sprintf("{taken %s, arrived %s, hidden until %s, finished %t, acknowledged %s}",
		d.Taken.Format(clock), d.Arrived.Format(clock), d.Hidden.Format(clock), d.Finished, d.Acked.Format(clock))
}

// Breaks returns the guarantee of earlier deliveries, oldest first, that d breaks; "" if none.
func (d *Delivery) Breaks(earlier ...*Delivery) Kind {
	for _, e := range earlier {
		if !e.Acked.IsZero() && !d.Taken.Before(e.Acked) {
			return Returned
		}
	}
	if len(earlier) > 0 && d.Arrived.Before(earlier[len(earlier)-1].Hidden) {
		return Visible
	}
	return ""
}

func (m *Message) uncommitted() bool { return m.Transaction == Open || m.Transaction == RolledBack }

// owed reports whether readers must see m once it is due.
func (m *Message) owed() bool {
	return m.Response == Acknowledged && !m.uncommitted() && m.Excuse == ""
}

// Audit judges all copies of m in a store.
func (m *Message) Audit(copies ...Copy) (v Violations) {
	if len(copies) == 0 && m.owed() {
		v.add(Missing, m.ID, "in no queue")
	}
	for _, c := range copies {
		m.seen(&v, "stored", c.Stored)
		if m.Place != (Place{}) && c.Place != m.Place {
			v.add(Moved, m.ID, "from %+v to %+v", m.Place, c.Place)
		}
	}
	if last := len(copies) - 1; last > m.Repeats {
		v.add(Doubled, m.ID, "%d copies, the last of %s", len(copies), copies[last].Stored.Format(clock))
	}
	return v
}

// seen adds a violation if no reader may see m at a time. No excuse covers these.
func (m *Message) seen(v *Violations, how string, at time.Time) {
	switch {
	case m.uncommitted():
		v.add(Uncommitted, m.ID, "%s at %s", how, at.Format(clock))
	case m.Response == Rejected:
		v.add(Phantom, m.ID, "%s at %s", how, at.Format(clock))
	case at.UnixMilli() < m.Due.UnixMilli():
		v.add(Early, m.ID, "%s at %s, %v early", how, at.Format(clock), m.Due.Sub(at))
	}
}

// Kind is a kind of violation.
type Kind string

// The kinds of violations.
const (
	Missing     Kind = "acknowledged and lost"
	Phantom     Kind = "rejected or never sent"
	Uncommitted Kind = "not committed"
	Early       Kind = "not due"
	Doubled     Kind = "stored too often"
	Moved       Kind = "moved"
	Torn        Kind = "part of a batch"
	Forked      Kind = "acknowledged by a second leader"
	Withdrawn   Kind = "delivered and lost"
	Skipped     Kind = "not consumed"
	Returned    Kind = "delivered after its acknowledgement"
	Visible     Kind = "delivered while invisible"
)

// Violation is a broken guarantee for one message.
type Violation struct {
	Kind       Kind
	ID, Detail string
}

// Violations are the result of an audit.
type Violations []Violation

func (v *Violations) add(kind Kind, id, format string, args ...any) {
	*v = append(*v, Violation{kind, id, fmt.Sprintf(format, args...)})
}

// Of returns the violations of some kinds.
func (v Violations) Of(kinds ...Kind) Violations {
	return slices.DeleteFunc(slices.Clone(v), func(x Violation) bool { return !slices.Contains(kinds, x.Kind) })
}

// Err returns an error with the count and the first examples of each kind, or nil.
func (v Violations) Err() error {
	const shown = 5
	var kinds []Kind
	var errs []error
	for _, first := range v {
		if slices.Contains(kinds, first.Kind) {
			continue
		}
		kinds = append(kinds, first.Kind)
		all := v.Of(first.Kind)
		var examples []string
		for _, x := range all[:min(len(all), shown)] {
			examples = append(examples, x.ID+" ("+x.Detail+")")
		}
		errs = append(errs, fmt.Errorf("%d %s: %s", len(all), first.Kind, strings.Join(examples, "; ")))
	}
	return errors.Join(errs...)
}

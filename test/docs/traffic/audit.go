package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"rmq/internal/lab/ledger"
)

// errOneCopy is the result of a transaction while a synchronous master has no slave. Clients drop it, as with Apache.
var errOneCopy = errors.New("the half message has only one copy")

// audit records the fate of each message. Safe for concurrent use.
type audit struct {
	outage  bool // sends may fail, and a repeated send may be stored twice
	history ledger.History

	mu       sync.Mutex
	begun    int
	failures []error                  // of the first sends that failed
	notes    map[string]int           // results of sends
	slowest  map[string]time.Duration // delivery of a plain message, by consumer group
}

func newAudit(outage bool) *audit {
	return &audit{outage: outage, notes: map[string]int{}, slowest: map[string]time.Duration{}}
}

func kindOf(id string) string {
	kind, _, _ := strings.Cut(id, " ")
	return kind
}

// begin returns the body of a new message.
func (a *audit) begin(kind string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.begun++
	m := ledger.Message{ID: fmt.Sprint(kind, " ", a.begun), Sent: time.Now()}
	switch kind {
	case delayed, timed:
		m.Due = m.Sent.Add(delay - sendPeriod)
	case committed, checked:
		m.Transaction = ledger.Committed
	case rolledBack:
		m.Transaction = ledger.RolledBack
	}
	a.history.Send(m)
	return m.ID
}

func (a *audit) sent(id string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case err == nil:
		a.history.Ack(id)
		a.notes["acknowledged"]++
	case errors.Is(err, errOneCopy):
		a.notes["dropped with one copy"]++
	default:
		if a.notes["failed"]++; !a.outage && len(a.failures) < 15 {
			a.failures = append(a.failures, fmt.Errorf("%s the send of %s fails: %w", time.Now().Format("15:04:05.000"), id, err))
		}
	}
}

// receive records a delivery. It returns nil if the consumer is to fail, or else the function that records its acknowledgement.
func (a *audit) receive(group, id string) (acked func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var age time.Duration
	if !a.history.Update(id, func(m *ledger.Message) { age = time.Since(m.Sent) }) {
		return func() {} // from the set-up
	}
	first := len(a.history.Deliveries(group, id)) == 0
	switch kind := kindOf(id); {
	case !first:
	case kind == retried:
		a.history.Deliver(id, ledger.Delivery{Group: group})
		return nil
	case kind == plain:
		a.slowest[group] = max(a.slowest[group], age.Round(time.Millisecond))
	case kind == timed && group == pullGroup:
		fmt.Fprintln(os.Stdout, "flowing") // tests count these lines to wait for traffic
	}
	record := a.history.Deliver(id, ledger.Delivery{Group: group, Finished: true})
	return func() {
		if !a.outage {
			record(func(d *ledger.Delivery) { d.Acked = time.Now() })
		}
	}
}

func (a *audit) violations() ledger.Violations {
	return append(a.history.AuditGroup(pullGroup, nil), a.history.AuditGroup(popGroup, nil)...)
}

// verdict prints the figures, and returns the faults.
func (a *audit) verdict() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	fmt.Fprintln(os.Stderr, "audit:", a.notes, "slowest delivery:", a.slowest)
	return errors.Join(a.violations().Err(), errors.Join(a.failures...))
}

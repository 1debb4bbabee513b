package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// errOneCopy is the result of a transaction while a synchronous master has no slave. Clients drop it, as with Apache.
var errOneCopy = errors.New("the half message has only one copy")

// audit records the fate of each message. Safe for concurrent use.
type audit struct {
	outage bool // sends may fail, and a repeated send may be stored twice

	mu      sync.Mutex
	fates   map[string]*fate // by the body
	faults  []string
	notes   map[string]int           // events that are no fault
	slowest map[string]time.Duration // delivery of a plain message, by consumer group
}

type fate struct {
	began    time.Time
	acked    bool
	received map[string]int // by consumer group
	finished map[string]bool
}

func newAudit(outage bool) *audit {
	return &audit{outage: outage, fates: map[string]*fate{}, notes: map[string]int{}, slowest: map[string]time.Duration{}}
}

func kindOf(id string) string {
	kind, _, _ := strings.Cut(id, " ")
	return kind
}

// deliveries returns how often a consumer group must receive a message.
func deliveries(id string) int {
	switch kindOf(id) {
	case rolledBack:
		return 0
	case retried:
		return 2
	}
	return 1
}

// fault is called with mu held.
func (a *audit) fault(format string, args ...any) {
	a.faults = append(a.faults, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// begin returns the body of a new message.
func (a *audit) begin(kind string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	id := fmt.Sprint(kind, " ", len(a.fates))
	a.fates[id] = &fate{began: time.Now(), received: map[string]int{}, finished: map[string]bool{}}
	return id
}

func (a *audit) sent(id string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case err == nil:
		a.fates[id].acked = true
		a.notes["acknowledged"]++
	case errors.Is(err, errOneCopy):
		a.notes["dropped with one copy"]++
	case a.outage:
		a.notes["failed"]++
	default:
		a.fault("the send of %s fails: %v", id, err)
	}
}

// receive records a delivery, and reports whether the consumer is to succeed.
func (a *audit) receive(group, id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.fates[id]
	if f == nil {
		return true // from the set-up
	}
	f.received[group]++
	age := time.Since(f.began)
	switch kind := kindOf(id); {
	case kind == rolledBack:
		a.fault("%s receives %s", group, id)
	case f.finished[group] && a.outage:
		a.notes["twice"]++
	case f.finished[group]:
		a.fault("%s receives %s twice, %v after its send", group, id, age)
	case (kind == delayed || kind == timed) && age < delay-sendPeriod:
		a.fault("%s receives %s after only %v", group, id, age)
	case kind == plain:
		a.slowest[group] = max(a.slowest[group], age.Round(time.Millisecond))
	case kind == timed && group == pullGroup:
		fmt.Fprintln(os.Stdout, "flowing") // tests count these lines to wait for traffic
	}
	return f.received[group] >= deliveries(id)
}

// finish records that a consumer group is done with a message.
func (a *audit) finish(group, id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.fates[id]; f != nil {
		f.finished[group] = true
	}
}

// missing lists the deliveries of acknowledged messages that have not happened yet.
func (a *audit) missing() (all []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, f := range a.fates {
		for _, group := range []string{pullGroup, popGroup} {
			if f.acked && f.received[group] < deliveries(id) {
				all = append(all, fmt.Sprintf("%s lacks %s of %s", group, id, f.began.Format("15:04:05.000")))
			}
		}
	}
	return all
}

// verdict prints the figures, and returns the faults.
func (a *audit) verdict() error {
	missing := a.missing()
	a.mu.Lock()
	defer a.mu.Unlock()
	fmt.Fprintln(os.Stderr, "audit:", a.notes, "slowest delivery:", a.slowest)
	return errors.Join(listed("missing", missing), listed("faults", a.faults))
}

// listed returns an error with the first of some lines, nil if there are none.
func listed(title string, lines []string) error {
	const shown = 15
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("%d %s:\n%s", len(lines), title, strings.Join(lines[:min(len(lines), shown)], "\n"))
}

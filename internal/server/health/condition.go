package health

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Severity is the urgency of a condition.
type Severity string

// The severities, from the least urgent.
const (
	OK        Severity = "ok"       // no fault
	Unchecked Severity = "unknown"  // no fault is known, but the node cannot list its conditions
	Warning   Severity = "warning"  // redundancy is lost, or service will be
	Critical  Severity = "critical" // service or messages are lost
)

// rank orders severities. One of a later release counts as the most urgent.
func (s Severity) rank() int {
	switch s {
	case OK:
		return 0
	case Unchecked:
		return 1
	case Warning:
		return 2
	}
	return 3
}

// Condition is a fault that lasts. [Kind.New] makes one.
type Condition struct {
	Kind     Kind      `json:"kind"`
	Subject  string    `json:"subject,omitempty"` // a replica, directory or key, where a kind can occur several times
	Severity Severity  `json:"severity"`
	Unready  bool      `json:"unready,omitempty"` // the node should get no work: /readyz is 503
	What     string    `json:"what"`
	Since    time.Time `json:"since,omitzero"` // zero: not known
	Effect   string    `json:"effect"`         // on messages
	Action   string    `json:"action"`

	explained bool // What includes the action
}

// About returns c with a subject.
func (c Condition) About(subject string) Condition {
	c.Subject = subject
	return c
}

// Do returns c with a more precise action than that of its kind.
func (c Condition) Do(action string) Condition {
	c.Action = action
	return c
}

// OrForget returns c with the further action for a broker at addr that is not meant to return.
func (c Condition) OrForget(addr string) Condition {
	return c.Do(c.Action + "; if it was removed on purpose, run mqadmin health --forget " + addr)
}

// String returns the line of /readyz.
func (c Condition) String() string {
	if c.Action == "" || c.explained {
		return c.What
	}
	return c.What + ": " + c.Action
}

// Worst returns the highest severity of the conditions.
func Worst(all []Condition) Severity {
	worst := OK
	for _, c := range all {
		if c.Severity.rank() > worst.rank() {
			worst = c.Severity
		}
	}
	return worst
}

// Lines returns the lines of /readyz: the reasons to send the node no work, and the other conditions.
func Lines(all []Condition) (reasons, notes []string) {
	for _, c := range all {
		if c.Unready {
			reasons = append(reasons, c.String())
		} else {
			notes = append(notes, c.String())
		}
	}
	return reasons, notes
}

// The metric of conditions, which brokers and name servers export. [Series] returns the values of its labels.
const (
	MetricName = "rmq_condition"
	MetricHelp = "1 for each fault that this node has now; mqadmin health describes it."
)

// Series returns each distinct kind, severity and subject.
func Series(all []Condition) (series [][3]string) {
	for _, c := range all {
		labels := [3]string{string(c.Kind), string(c.Severity), strings.ToValidUTF8(c.Subject, "?")}
		if !slices.Contains(series, labels) {
			series = append(series, labels)
		}
	}
	return series
}

// Period is the time between two updates of a [List] that nobody reads, and so the precision of its dates.
const Period = time.Second

// List records when the conditions of a node began. The zero value is usable. Safe for concurrent use.
type List struct {
	mu    sync.Mutex
	began map[identity]time.Time
}

type identity struct {
	kind    Kind
	subject string
}

// Update returns the conditions that find returns, dated, the most urgent first. It leaves out those that have not yet
// lasted for the patience of their kind. find runs under a lock, so that an older result cannot replace a newer one.
func (l *List) Update(now time.Time, find func() []Condition) (all []Condition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	began := map[identity]time.Time{}
	for _, c := range find() {
		id := identity{c.Kind, c.Subject}
		c.Since = cmp.Or(l.began[id], c.Since, now)
		began[id] = c.Since
		if patience := kinds[c.Kind].patience; patience == 0 || now.Sub(c.Since) >= patience {
			all = append(all, c)
		}
	}
	l.began = began

	slices.SortStableFunc(all, func(a, b Condition) int {
		return b.Severity.rank() - a.Severity.rank()
	})
	return all
}

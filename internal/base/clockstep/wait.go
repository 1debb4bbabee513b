// Package clockstep keeps the length of delays when the wall clock steps.
//
// A leader records each step in a [History] (history.go). A waiting message carries a [Wait], which names the last step
// before it was accepted. The later steps give its due time by the present clock (wait.go).
// All times and durations in integers are milliseconds.
package clockstep

import (
	"bytes"
	"strconv"
	"time"
)

// Property has the [Wait] of a message, until that is delivered.
const Property = "__RMQ_WAIT"

// Room is the most that [Property] adds to the properties of a message. A message without that room waits without it.
const Room = len(Property) + 4*len("1234567890.") + 1

// Patience is the longest time for which a step forwards delays a message beyond the time that its producer named.
// A wrong step is usually taken back by then.
const Patience = 15 * time.Minute

// Wait describes how long a message waits.
type Wait struct {
	After int64 // the id of the last step before From; 0: steps were not recorded
	From  int64 // when it was accepted, by the clock of that moment
	For   int64
	Named int64 // the time that the producer asked for; 0: it asked for a delay
}

// Until returns w for a named time. A producer whose clock was ahead of the broker's at born meant a shorter wait, so a
// correction of the broker's clock does not make the message late.
func (w Wait) Until(named, born int64) Wait {
	w.Named = named
	w.For = max(named-max(w.From, born), 0)
	return w
}

// FirstDue returns the due time before any step.
func (w Wait) FirstDue() int64 {
	return max(w.From+w.For, w.Named)
}

const base = 36

// String returns the value of [Property].
func (w Wait) String() string {
	text := make([]byte, 0, 40)
	for _, n := range [...]int64{w.After, w.From, w.For, w.Named} {
		text = append(strconv.AppendInt(text, n, base), '.')
	}
	return string(text[:len(text)-1])
}

// Parse reverses [Wait.String]. It returns the zero Wait for any other text.
func Parse(text []byte) (w Wait) {
	const bits = 47 // until the year 6429, so that no sum overflows
	for _, n := range [...]*int64{&w.After, &w.From, &w.For, &w.Named} {
		var field []byte
		field, text, _ = bytes.Cut(text, []byte("."))
		value, err := strconv.ParseUint(string(field), base, bits)
		if err != nil {
			return Wait{}
		}
		*n = int64(value)
	}
	return w
}

// Step is a step of the leader's clock, or the difference between the clocks of two leaders.
type Step struct {
	ID int64 `json:"id"`
	At int64 `json:"at"` // when it was noticed, by the clock after it
	By int64 `json:"by,omitempty"`
	// Unmeasured marks a new clock that could not be compared with the last, as after a reboot.
	Unmeasured bool `json:"unmeasured,omitempty"`
	// Back is set if the clock went back by more than leastBack. No other step makes a due time earlier.
	Back bool `json:"back,omitempty"`
}

// leastBack is the largest step back that only makes delays longer. After a larger one all timers are written again.
const leastBack = 10_000

// Steps is a list of steps, oldest first.
type Steps []Step

// after returns the steps after the one with an id.
func (s Steps) after(id int64) (later Steps, ok bool) {
	for i := len(s) - 1; i >= 0; i-- {
		if s[i].ID == id {
			return s[i+1:], true
		}
	}
	return nil, false
}

func (s Steps) last() Step {
	if len(s) == 0 {
		return Step{}
	}
	return s[len(s)-1]
}

// Assume returns the wait of a message that has only a due time, such as one from an earlier release. That time counts
// as named before all steps. The result is zero if it had passed by then.
func (s Steps) Assume(due int64) Wait {
	if len(s) == 0 || due <= s[0].At {
		return Wait{}
	}
	return Wait{After: s[0].ID, From: s[0].At}.Until(due, 0)
}

// LastBack returns the id of the last step that has made due times earlier, or 0.
func (s Steps) LastBack() int64 {
	for i := len(s) - 1; i >= 0; i-- {
		if s[i].Back {
			return s[i].ID
		}
	}
	return 0
}

// Due returns the time at which w ends, by the clock after the last step. ok is false if s does not cover w.
func (s Steps) Due(w Wait) (due int64, ok bool) {
	later, ok := s.after(w.After)
	due = w.From + w.For
	var floor, noticed int64
	for _, step := range later {
		moved := max(due+step.By, floor)
		moved = min(moved, step.At+w.For) // a whole delay from the step on is always enough
		if step.Back {
			due = moved
			noticed = step.At
		} else {
			due = max(due, moved)
			noticed = max(noticed, step.At)
		}
		floor = min(floor, due)
		if step.Unmeasured {
			// The new clock may be ahead. Its correction must not shorten a wait that began by another one.
			floor = due
		}
	}
	if w.Named != 0 {
		due = max(w.Named, min(due, noticed+Patience.Milliseconds()))
	}
	return due, ok
}

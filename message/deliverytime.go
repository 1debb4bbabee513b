package message

import (
	"bytes"
	"fmt"
	"strconv"
)

// Properties by which a client sets the time at which a message is to arrive, beside [PropDelay].
const (
	PropTimerDelaySec  = "TIMER_DELAY_SEC"  // seconds from now on
	PropTimerDelayMs   = "TIMER_DELAY_MS"   // milliseconds from now on
	PropTimerDeliverMs = "TIMER_DELIVER_MS" // the time, in milliseconds since 1970
)

// DeliveryTime is the time at which a message is to arrive, according to its properties. The zero value means now.
type DeliveryTime struct {
	Level int  // delay level, 0: none. It overrides the timed properties, as in Apache.
	Timed bool // whether there is a timed property

	by    int   // index in timedProps of the property that applies
	value int64 // in its unit
}

// timedProps are the timed properties. If a message has several, the first in this list applies.
var timedProps = [...]struct {
	name    string
	want    string // describes a valid value, for errors
	fromNow bool   // the value is a delay, not a time
	millis  int64  // in one unit
}{
	{PropTimerDelaySec, "whole number of seconds", true, 1000},
	{PropTimerDelayMs, "whole number of milliseconds", true, 1},
	{PropTimerDeliverMs, "time as a whole number of milliseconds since 1970", false, 1},
}

// deliveryTimeError is a property with a delivery time that cannot be read.
type deliveryTimeError struct {
	Name, Value string
	Want        string // what is allowed
}

func (e *deliveryTimeError) Error() string {
	return fmt.Sprintf("%s is %.40q: use a %s", e.Name, e.Value, e.Want)
}

// Read takes one property into account, if it is about the delivery time.
func (t *DeliveryTime) Read(name, value []byte) error {
	if string(name) == PropDelay {
		level, err := strconv.ParseInt(string(value), 10, 32)
		if err != nil {
			return &deliveryTimeError{
				Name:  PropDelay,
				Value: string(value),
				Want:  "delay level, a whole number from 1 on, or 0 for no delay",
			}
		}
		t.Level = max(int(level), 0) // dead letters have -1
		return nil
	}

	for i := range timedProps {
		p := &timedProps[i]
		if string(name) != p.name {
			continue
		}
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return &deliveryTimeError{p.name, string(value), p.want}
		}
		// The order of timedProps decides, not the order in the message.
		if !t.Timed || i < t.by {
			t.Timed = true
			t.by = i
			t.value = n
		}
	}
	return nil
}

// Due returns the time that the timed properties set. Both it and now are in milliseconds since 1970.
func (t *DeliveryTime) Due(now int64) int64 {
	const most = 1 << 50 // beyond every limit, and far from an overflow
	p := &timedProps[t.by]
	due := min(max(t.value, -most), most) * p.millis
	if p.fromNow {
		due += now
	}
	return due
}

// DeliveryTime reads the delivery time from the properties.
func (p Properties) DeliveryTime() (t DeliveryTime, err error) {
	p.Each(func(name, value []byte) bool {
		err = t.Read(name, value)
		return err == nil
	})
	return t, err
}

// alone returns why a message with these properties cannot be in a batch, or "" if it can. The messages of a batch are
// all stored at once, so none can be delayed.
func (p Properties) alone() string {
	// The name of each such property has an L, and the usual properties have none: this spares a batch a pass over them.
	if bytes.IndexByte(p, 'L') < 0 {
		return ""
	}
	t, err := p.DeliveryTime()
	switch {
	case err != nil:
		return err.Error()
	case t.Level > 0:
		return "it has a delay level: send it alone"
	case t.Timed:
		return "it has a delivery time: send it alone"
	}
	return ""
}

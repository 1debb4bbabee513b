package config

import (
	"math"
	"reflect"
	"time"
)

// Bools are the values of a key that is a bool.
var Bools = []string{"true", "false"}

// Unlimited is the Max of a [Range] without an upper limit.
const Unlimited = math.MaxInt64

// UnitBytes is the unit of a [Size].
const UnitBytes = "bytes"

var unitNames = map[time.Duration]string{
	time.Millisecond: "milliseconds",
	time.Second:      "seconds",
	time.Hour:        "hours",
}

// Range has the inclusive limits of a number, in the unit of its key.
type Range struct{ Min, Max int64 }

// Rule documents a check that [Spec.Complete] makes on a single key. Build it from the values that the check uses.
type Rule struct {
	Only       []string // the accepted values of a string or list
	MinNonZero int64    // the lowest accepted number apart from 0
	MultipleOf int64
	Rejected   string // a value that selects an unsupported feature
	Why        string // the error for Rejected
}

// Known documents one key.
type Known struct {
	Name    string
	Live    bool     // may be changed at run time
	Values  []string // all that it may be, nil for numbers and free text
	Default string   // as in a file, before Spec.Complete has run
	Unit    string   // of a size or a duration
	Range   *Range   // the accepted numbers, nil for other types
	Clamp   *Range   // accepted numbers outside it count as its nearer limit; may be nil
	Rule

	Alias      string // the key that it is another name of, "" for none
	Conversion string // see Alias.Conversion
	Inert      string // why it changes nothing, "" if it does
}

func (k *table) document(fields reflect.Value) []Known {
	var all []Known
	for _, e := range k.keys {
		all = append(all, e.document(fields.FieldByIndex(e.index), k.spec.Rules[e.name]))
	}
	for _, a := range k.spec.Aliases {
		all = append(all, Known{Name: a.Name, Alias: a.Key, Conversion: a.Conversion})
	}
	for _, group := range k.spec.Inert {
		for _, name := range group.Keys {
			all = append(all, Known{Name: name, Inert: group.Why})
		}
	}
	return all
}

// document returns the facts of a key whose default is in field.
func (e *key) document(field reflect.Value, rule Rule) Known {
	known := Known{
		Name:    e.name,
		Live:    e.live,
		Values:  e.oneOf,
		Default: e.show(e.text(field)),
		Unit:    unitNames[e.unit],
		Clamp:   e.clamp,
		Rule:    rule,
	}
	switch {
	case field.Kind() == reflect.Bool:
		known.Values = Bools
	case field.CanInt():
		known.Range = &Range{Min: e.min, Max: e.highest()}
	case rule.Only != nil:
		known.Values = rule.Only
	}
	if field.Type() == sizeType {
		known.Unit = UnitBytes
	}
	return known
}

package main

import (
	"maps"
	"slices"
	"strings"
)

// attributes declares --attributes, whose repetitions add up.
func (f *flags) attributes(letter, usage string) *string {
	var v string
	f.VarP((*changeList)(&v), "attributes", letter, usage)
	return &v
}

// changeList is a flag whose values are joined with commas.
type changeList string

func (v *changeList) String() string { return string(*v) }

func (v *changeList) Type() string { return "string" }

func (v *changeList) Set(text string) error {
	if *v != "" && text != "" {
		*v += ","
	}
	*v += changeList(text)
	return nil
}

// changedAttributes returns the attributes that a broker has after changes, whose keys have signs.
func changedAttributes(now, changes map[string]string) map[string]string {
	next := map[string]string{}
	maps.Copy(next, now)
	for signed, value := range changes {
		if key, set := strings.CutPrefix(signed, "+"); set {
			next[key] = value
		} else {
			delete(next, strings.TrimPrefix(signed, "-"))
		}
	}
	return next
}

// noteEach prints the warnings of several brokers, each once.
func (t *tool) noteEach(warnings []string) {
	slices.Sort(warnings)
	for _, w := range slices.Compact(warnings) {
		t.note("%s", w)
	}
}

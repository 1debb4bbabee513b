// Package factor declares the factors of rmqbench. Flags, help, matrix, checks, exports and reports read this one table.
//
// Files: table has the entries, levels and objective their parsers and labels, drivers the targets that they need, keys the factors
// that set broker keys, and matrix the combinations of their levels. systems has a row for each driver, and loads for each named load.
// shapes has the levels that shape a load, and faults a row for each fault.
package factor

import (
	"cmp"
	"slices"
	"strings"

	"rmq/internal/measure/shape"
)

// Levels is a cell of the matrix: the level of each factor that it names.
type Levels map[string]string

// Given reports whether the user has chosen the levels of a factor.
type Given func(name string) bool

// Factor is something that a run can vary.
type Factor struct {
	Name  string // in results and exports
	flag  string // "": Name, with dashes
	Group string // of the help
	Help  string

	Default string // of the flag; "": cells get no level
	// Neutral is the level that cells do not name, so that they keep the ID of runs that predate the factor.
	Neutral string
	Blank   bool   // reports and exports show the neutral level as ""
	Switch  string // the flag has no value, and gives all cells this level

	parse func(text string) (level string, err error) // nil: any text
	split func(text string) []string                  // nil: at commas
	label func(level string) string                   // nil: name and level
	// Implied returns the level of a cell that does not name it, from its other levels. It may be nil.
	Implied func(level func(name string) string) string

	Needs   *Need                    // other targets reject it; nil: none does
	Ignores func(driver string) bool // these drivers run without it, with a note; may be nil
	Local   bool                     // it does not work across hosts
	// applies selects the cells that get its levels; the others are measured once. nowhere is the error if there are none.
	applies func(c Levels, given Given) bool
	nowhere string

	// apply replaces the effect on the cell, which is to name the level.
	apply func(c Levels, level string, given Given)
	// Key is the broker key that has the effect of the factor, and value turns a level into its value. Drivers implement
	// the factors without one.
	Key   string
	value func(level string) string

	// Shape returns the way in which a level changes the messages of a load; nil for a level that does not. It may be nil.
	Shape func(level string) (shape.Shape, error)
	// Replaces lists the flags whose values the factor decides, so that none of them can be given with it.
	Replaces []string

	Always     bool // exports name the default level too
	Consumes   bool // it needs consumers
	BesideLoad bool // the name of the workload leaves it out
	Free       bool // its levels are any text, so the ID of a cell needs a checksum
}

// Flag returns the name of the flag.
func (f *Factor) Flag() string {
	return cmp.Or(f.flag, strings.ReplaceAll(f.Name, "_", "-"))
}

// Unnamed returns the level that results have for a cell that does not name the factor.
func (f *Factor) Unnamed() string {
	if f.Blank {
		return ""
	}
	return f.Neutral
}

// IsDefault reports whether a level is the one of a run without the flag.
func (f *Factor) IsDefault(level string) bool {
	return level == "" || level == cmp.Or(f.Neutral, f.Default)
}

// Label puts a level into words.
func (f *Factor) Label(level string) string {
	if f.label == nil {
		return f.Name + " " + level
	}
	return f.label(level)
}

// Argument returns the argument of rmqbench that selects a level.
func (f *Factor) Argument(level string) string {
	if f.Switch != "" {
		return "--" + f.Flag()
	}
	if f.IsKey() {
		return "--set " + f.Key + "=" + level
	}
	return "--" + f.Flag() + "=" + level
}

// Named returns the factor with that name or flag. One that the table lacks, such as a driver's own, has only its name.
func Named(name string) *Factor {
	if i := slices.IndexFunc(Table, func(f *Factor) bool { return f.Name == name || f.Flag() == name }); i >= 0 {
		return Table[i]
	}
	if key, ok := strings.CutPrefix(name, keyPrefix); ok {
		return OfKey(key)
	}
	return &Factor{Name: name}
}

package fault

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/results"
)

// Exploration is the result of one process of the explorer.
type Exploration struct {
	Seconds float64 `json:"seconds"`
	Hours   float64 `json:"hours"` // of its worlds
	Stories int     `json:"stories"`
	Events  int     `json:"events"`
	Rows    int     `json:"rows"`    // settings of the switches
	Triples int     `json:"triples"` // of events, under each row
	Played  int     `json:"played"`
	// Barred counts the triples that cannot be played, by the reason.
	Barred map[string]int `json:"barred"`
	Red    []string       `json:"red,omitempty"` // the shortest stories that fail
	// Fixed counts the failures whose cause was fixed after the run. Add the story to those of make explore-short, and
	// move it here from Red by hand.
	Fixed int `json:"fixed,omitempty"`
}

// SaveExploration writes the result of process i into a directory of results.
func SaveExploration(dir string, i int, x *Exploration) error {
	text, err := json.MarshalIndent(x, "", "\t")
	if err != nil {
		return err
	}
	name := filepath.Join(dir, fmt.Sprintf("explorer-%d.json", i))
	return results.WriteFileAtomic(name, append(text, '\n'))
}

// loadExploration returns the sum of all processes.
func loadExploration(dir string) (*Exploration, error) {
	files, err := filepath.Glob(filepath.Join(dir, "explorer-*.json"))
	if err != nil {
		return nil, err
	}
	sum := &Exploration{Barred: map[string]int{}}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		var x Exploration
		if err := json.Unmarshal(text, &x); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		sum.Seconds += x.Seconds
		sum.Hours += x.Hours
		sum.Stories += x.Stories
		sum.Events += x.Events
		sum.Rows += x.Rows
		sum.Triples += x.Triples
		sum.Played += x.Played
		sum.Red = append(sum.Red, x.Red...)
		sum.Fixed += x.Fixed
		for why, n := range x.Barred {
			sum.Barred[why] += n
		}
	}
	return sum, nil
}

// render writes the section about the explorer.
func (x *Exploration) render(b *strings.Builder) {
	if x == nil || x.Stories == 0 {
		return
	}
	barred := 0
	for _, n := range x.Barred {
		barred += n
	}

	fmt.Fprintf(b, "\n## Explorer\n\n"+
		"`make explore` runs every ordered triple of events under every pair of switches, "+
		"in a small world with a virtual clock (`test/explore`).\n\n")
	fmt.Fprintf(b, "%s scenarios with %s events, %.0f simulated hours in %.0f minutes; failures: %d open, %d fixed.\n",
		thousands(int64(x.Stories)), thousands(int64(x.Events)), x.Hours, x.Seconds/60, len(x.Red), x.Fixed)
	unreached := x.Triples - x.Played - barred
	fmt.Fprintf(b, "Of %s triples under %d settings of the switches %s were run and %s cannot happen; "+
		"%s were not reached.\n",
		thousands(int64(x.Triples)), x.Rows, thousands(int64(x.Played)), thousands(int64(barred)),
		thousands(int64(unreached)))

	for _, story := range x.Red {
		fmt.Fprintf(b, "\n- **RED** %s\n", oneLine(story))
	}
	b.WriteString("\n| cannot happen | triples |\n|---|---|\n")
	for _, why := range slices.Sorted(maps.Keys(x.Barred)) {
		fmt.Fprintf(b, "| %s | %s |\n", why, thousands(int64(x.Barred[why])))
	}
}

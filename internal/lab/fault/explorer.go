package fault

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"rmq/internal/measure/results"
)

// Exploration is the result of one process of the explorer.
type Exploration struct {
	Builds []string `json:"builds"` // one for each process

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
	// Fixed counts the failures whose cause was fixed after the run. Add the story to test/explore/testdata/stories, and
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
		sum.Builds = append(sum.Builds, x.Builds...)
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

// Impossible returns the number of triples that cannot happen.
func (x *Exploration) Impossible() (triples int) {
	for _, n := range x.Barred {
		triples += n
	}
	return triples
}

// Unreached returns the number of triples that can happen and did not run.
func (x *Exploration) Unreached() int {
	return x.Triples - x.Played - x.Impossible()
}

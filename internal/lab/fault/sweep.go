package fault

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"rmq/internal/measure/results"
)

// Outcome is the end of one run of the corruption sweep.
type Outcome string

// The outcomes.
const (
	Served     Outcome = "served"  // everything, and nothing else
	Named      Outcome = "named"   // records without a sound copy are lost, and the log names exactly those
	NotStarted Outcome = "refused" // a single node does not start, and prints the cure
	Red        Outcome = "red"     // anything else
)

// Counts are runs by their outcome.
type Counts map[Outcome]int

// Sweep is the result of a whole corruption sweep.
type Sweep struct {
	Env      Environment       `json:"environment"`
	Seed     uint64            `json:"seed"`
	ByVictim map[string]Counts `json:"by_victim"`
	ByDamage map[string]Counts `json:"by_damage"`
	ByFile   map[string]Counts `json:"by_file"`
	Red      []string          `json:"red,omitempty"` // each with its cell
}

const sweepFile = "corruption.json"

// Add counts a run. why is the reason of a red one.
func (s *Sweep) Add(victim, file, damage string, o Outcome, why string) {
	count := func(table *map[string]Counts, key string) {
		if *table == nil {
			*table = map[string]Counts{}
		}
		if (*table)[key] == nil {
			(*table)[key] = Counts{}
		}
		(*table)[key][o]++
	}
	count(&s.ByVictim, victim)
	count(&s.ByDamage, damage)
	count(&s.ByFile, file)
	if o == Red {
		s.Red = append(s.Red, OneLine(why))
	}
}

// String returns the totals.
func (s *Sweep) String() string {
	all := Counts{}
	runs := 0
	for _, c := range s.ByVictim {
		for o, n := range c {
			all[o] += n
			runs += n
		}
	}
	return fmt.Sprintf("%s runs: %s served, %d named, %d refused, %d red",
		Thousands(runs), Thousands(all[Served]), all[Named], all[NotStarted], all[Red])
}

// Save writes the sweep into a directory of results.
func (s *Sweep) Save(dir string) error {
	text, err := json.MarshalIndent(s, "", "\t")
	if err != nil {
		return err
	}
	return results.WriteFileAtomic(filepath.Join(dir, sweepFile), append(text, '\n'))
}

// loadSweep returns nil if the directory has none.
func loadSweep(dir string) (*Sweep, error) {
	name := filepath.Join(dir, sweepFile)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s := &Sweep{}
	if err := json.Unmarshal(text, s); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

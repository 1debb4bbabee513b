package fault

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/results"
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
		s.Red = append(s.Red, oneLine(why))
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
		thousands(int64(runs)), thousands(int64(all[Served])), all[Named], all[NotStarted], all[Red])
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

const sweepHead = `
## Corruption

` + "`make corruption`" + ` corrupts each kind of file of the real programs, on a stopped, a killed and a running node.
The store has plain, popped, lite, timed, delayed and transactional messages, consumer offsets, topics and consumer groups.
The victim then takes the lead, and a client reads everything from it.
After a cycle of the scrubber the log of each node must have every record again.
A victim that was running is also restarted and read.
On a single node readers skip a bad sector after 1 s here; in production they wait for an operator.
` + "`CELLS=REGEXP`" + ` selects cells by their name, such as ` + "`leader,killed,rmq/state,flip`" + `.

| outcome | meaning |
|---|---|
| served | everything was served, once and unchanged, and no loss was reported |
| named | only records without a sound copy are lost, and the broker's log names them |
| refused | a single node did not start, and printed the repair command |
| red | anything else: a silent loss, wrong bytes, too much, a stall, or the need for an operator |

The victims ` + "`pair`" + ` and ` + "`group`" + ` are all nodes at once: at different places, or with ` + "`-same`" + ` at the same place.

`

// render writes the section about corruption.
func (s *Sweep) render(b *strings.Builder) {
	if s == nil {
		return
	}
	b.WriteString(sweepHead)
	fmt.Fprintf(b, "%v.\nMeasured on %s.\n", s, s.Env.FileSystem)
	if len(s.Red) > 0 {
		fmt.Fprintf(b, "`SEED=%d` repeats these failures:\n", s.Seed)
		b.WriteString("\n- **RED** " + strings.Join(s.Red, "\n- **RED** ") + "\n")
	}
	table := func(title string, rows map[string]Counts) {
		fmt.Fprintf(b, "\n| %s | served | named | refused | red |\n|---|---|---|---|---|\n", title)
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			c := rows[key]
			fmt.Fprintf(b, "| `%s` | %d | %d | %d | %d |\n", key, c[Served], c[Named], c[NotStarted], c[Red])
		}
	}
	table("victim", s.ByVictim)
	table("corruption", s.ByDamage)
	table("file", s.ByFile)
}

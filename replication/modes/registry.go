package modes

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
)

// Limits of the registry. Descriptions also come from files and from other processes.
const (
	maxModes = 64
	maxNodes = 9
)

var (
	validName  = regexp.MustCompile(`^[a-z][a-z0-9-]{0,23}$`)
	validLabel = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\pL\pN ,.+/()-]{1,32}$`) }) // costly
)

// registry only grows, so the place of a mode stays valid. Readers take no lock.
var registry struct {
	adding sync.Mutex
	modes  atomic.Pointer[[]Mode] // nil: builtIn
}

func all() []Mode {
	if p := registry.modes.Load(); p != nil {
		return *p
	}
	return builtIn
}

// At returns the mode at a place in the registry.
func At(i int) Mode { return all()[i] }

// Place returns the place of a mode in the registry, or -1.
func Place(name string) int {
	return slices.IndexFunc(all(), func(m Mode) bool { return m.Name == name })
}

// Named returns the mode of a name. For any other name it returns the zero Mode, which is not [Mode.Known].
func Named(name string) Mode {
	if i := Place(name); i >= 0 {
		return At(i)
	}
	return Mode{}
}

// Names returns the names of all modes, in the order of the registry.
func Names() (names []string) {
	for _, m := range all() {
		names = append(names, m.Name)
	}
	return names
}

// Plugins returns the modes that were added to the built-in ones.
func Plugins() []Mode {
	return slices.Clone(all()[len(builtIn):])
}

// Add puts modes into the registry. A mode may be added again if only its label differs; the first label stays.
// Safe for concurrent use.
func Add(modes ...Mode) error {
	registry.adding.Lock()
	defer registry.adding.Unlock()
	for _, m := range modes {
		m.Label = cmp.Or(m.Label, m.Name)
		if err := m.validate(); err != nil {
			return fmt.Errorf("replication mode %.40q: %w", m.Name, err)
		}
		switch known := Named(m.Name); {
		case known.Known():
			m.Label = known.Label
			if m != known {
				return fmt.Errorf("replication mode %q exists with other properties: give each mode its own name", m.Name)
			}
		case len(all()) == maxModes:
			return fmt.Errorf("replication mode %q: one program knows at most %d modes", m.Name, maxModes)
		default:
			grown := append(slices.Clone(all()), m)
			registry.modes.Store(&grown)
		}
	}
	return nil
}

// Describe returns modes as the JSON that [AddDescribed] reads.
func Describe(modes ...Mode) string {
	text, _ := json.Marshal(append([]Mode{}, modes...)) // a Mode has plain fields
	return string(text)
}

// AddDescribed is [Add] for the result of [Describe].
func AddDescribed(text string) error {
	var modes []Mode
	if err := json.Unmarshal([]byte(text), &modes); err != nil {
		return fmt.Errorf("description of replication modes: %w", err)
	}
	return Add(modes...)
}

func (m Mode) validate() error {
	switch {
	case m.TakesOver && (m.Elects || m.Nodes < 2):
		return errors.New("TakesOver is for two or more nodes that do not elect: clear it or Elects")
	case !validName.MatchString(m.Name) || m.Name == "group": // rmqbench takes "group" for raft
		return fmt.Errorf("name it with up to 24 lower-case letters, digits and hyphens, other than %q", "group")
	case !validLabel().MatchString(m.Label):
		return fmt.Errorf("label %.40q: use up to 32 letters, digits, blanks and any of ,.+/()-", m.Label)
	case m.Nodes < 1 || m.Nodes > maxNodes:
		return fmt.Errorf("%d nodes: use 1 to %d", m.Nodes, maxNodes)
	}
	for _, name := range []string{m.AsyncClass, m.SyncClass} {
		c, ok := classes[name]
		switch {
		case !ok:
			return fmt.Errorf("durability class %.10q is unknown: use one of docs/DURABILITY.md, such as D3", name)
		case m.Nodes < c.nodes:
			return fmt.Errorf("durability class %s needs %d nodes, and it has %d", name, c.nodes, m.Nodes)
		case c.waits != m.Waits():
			return fmt.Errorf("of classes %s and %s only one waits for a replica: use two that do, or two that do not",
				m.AsyncClass, m.SyncClass)
		}
	}
	return nil
}

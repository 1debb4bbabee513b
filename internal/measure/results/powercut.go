package results

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rmq/internal/measure/factor"
)

// PowerCutFile holds the results of `rmqbench powercut`.
const PowerCutFile = "powercut.json"

// PowerCuts is a run of power cuts.
type PowerCuts struct {
	Schema  int       `json:"schema"`
	Started time.Time `json:"started"`
	Version string    `json:"version"`
	Command []string  `json:"command"`
	Seed    int64     `json:"seed"`
	LoadS   float64   `json:"load_s"` // before each cut
	// SettleS is the load before LoadS, after which everything was synced; 0 in runs that cut the power of new topics.
	SettleS float64 `json:"settle_s,omitempty"`
	Systems []*Cut  `json:"systems"`
	// Sysctl has the settings of the kernel, which decide when it writes back what nobody syncs.
	Sysctl map[string]string `json:"sysctl,omitempty"`
	// Added lists the commands of later runs whose rows were merged into this one.
	Added [][]string `json:"added,omitempty"`
}

// Cut holds the power cuts of one system at one setting.
type Cut struct {
	Cell   Cell       `json:"cell"`
	Class  Class      `json:"durability_class"`
	Target Target     `json:"target"`
	Trials []CutTrial `json:"trials,omitempty"`
	Absent string     `json:"absent,omitempty"` // why it did not run, or not to its end
}

// CutTrial counts the messages after one cut of all nodes.
type CutTrial struct {
	Acked   int `json:"acked"`
	Missing int `json:"missing"` // acknowledged, and not there afterwards
	// LostS is the time from the acknowledgement of the oldest missing message to the last one before the cut.
	LostS float64 `json:"lost_s,omitempty"`
	Twice int     `json:"twice"`
	BackS float64 `json:"back_s"` // until the next acknowledgement; 0: it did not come back
	Why   string  `json:"why,omitempty"`
	// ForeignCPU is the share of all cores that other processes used meanwhile, 0 to 1.
	ForeignCPU float64 `json:"foreign_cpu,omitempty"`
}

// Put adds a row, or replaces the row of the same system and setting.
func (p *PowerCuts) Put(c *Cut) {
	if i := p.index(c.Cell); i >= 0 {
		p.Systems[i] = c
		return
	}
	p.Systems = append(p.Systems, c)
}

// Has reports whether the system and setting of a cell have a row with at least n trials, or with the reason for fewer.
func (p *PowerCuts) Has(c Cell, n int) bool {
	i := p.index(c)
	return i >= 0 && (len(p.Systems[i].Trials) >= n || p.Systems[i].Absent != "")
}

// index returns the index of the row with the system and the setting of a cell, or -1.
func (p *PowerCuts) index(c Cell) int {
	return slices.IndexFunc(p.Systems, func(cut *Cut) bool {
		if cut.Cell.Write == "" { // the row predates the other factors
			return sameStore(cut.Cell, c)
		}
		return cut.Cell.ID() == c.ID()
	})
}

// sameStore reports whether two cells have the same system and configuration, under whatever load.
func sameStore(a, b Cell) bool {
	sameWrite := cmp.Or(a.Write, "pwrite") == cmp.Or(b.Write, "pwrite")
	sameKeys := maps.Equal(factor.Keys(a.Extra), factor.Keys(b.Extra))
	return a.Driver == b.Driver && a.Flush == b.Flush && a.Repl == b.Repl && sameWrite && sameKeys
}

// Promised reports whether acknowledged messages must survive a power cut of all nodes.
func (c *Cut) Promised() bool {
	_, _, all := c.Class.Survives()
	return all == "yes"
}

// Total adds up the trials. Its LostS is the largest.
func (c *Cut) Total() (sum CutTrial) {
	for _, t := range c.Trials {
		sum.Acked += t.Acked
		sum.Missing += t.Missing
		sum.Twice += t.Twice
		sum.LostS = max(sum.LostS, t.LostS)
	}
	return sum
}

// Of returns the power cuts of the system and the settings that a cell has measured, nil where none were made.
// Of several loads it returns the one that lost most.
func (p *PowerCuts) Of(c Cell) (worst *Cut) {
	twin := c
	if c.Driver == factor.Wire { // the same brokers under other requests
		twin.Driver = factor.Ours
	}
	for _, cut := range p.Systems {
		matches := len(cut.Trials) > 0 && (sameStore(cut.Cell, c) || sameStore(cut.Cell, twin))
		if matches && (worst == nil || cut.Total().Missing > worst.Total().Missing) {
			worst = cut
		}
	}
	return worst
}

// Write writes the run to its file in dir.
func (p *PowerCuts) Write(dir string) error {
	p.Schema = SchemaVersion
	return (&Store{dir: dir}).writeJSON(PowerCutFile, p)
}

// ReadPowerCuts reads the power cuts in dir. It returns [ErrNoRun] where there are none.
func ReadPowerCuts(dir string) (*PowerCuts, error) {
	return readMain[PowerCuts](dir, PowerCutFile, "power cuts (JSON)")
}

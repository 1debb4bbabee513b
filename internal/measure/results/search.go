package results

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Search records how the setting of a cell was chosen, and what the system's own tool says about it.
type Search struct {
	Cell    string   `json:"cell"` // its ID
	Tries   []Try    `json:"tries"`
	Won     int      `json:"won"` // index into Tries
	Referee *Referee `json:"referee,omitempty"`
	// FromRun is the id of the earlier run that has made the search; "": this one.
	FromRun string `json:"from_run,omitempty"`
}

// Try is one setting of a search. It was measured once, or up to four times if it came near the best.
type Try struct {
	Setting map[string]string `json:"setting,omitempty"` // extra factors; none: the driver's defaults
	PerS    []float64         `json:"per_s,omitempty"`   // throughput
	P99US   []float64         `json:"p99_us,omitempty"`  // at a fixed rate, where it decides; the worse of response and delivery
	Why     string            `json:"why,omitempty"`     // it cannot win: it failed, or its load was not sustained
}

// SettingText prints a setting as key=value, sorted by key.
func SettingText(setting map[string]string) string {
	var said []string
	for _, k := range slices.Sorted(maps.Keys(setting)) {
		said = append(said, k+"="+setting[k])
	}
	return strings.Join(said, ", ")
}

// MedianPerS returns the median throughput, 0 without any. Of two middle values it takes the better one, because the
// first measurement may have met a cold server.
func (t Try) MedianPerS() float64 { return nthSmallest(t.PerS, len(t.PerS)/2) }

// MedianP99US is the same for the p99.
func (t Try) MedianP99US() float64 { return nthSmallest(t.P99US, (len(t.P99US)-1)/2) }

func nthSmallest(values []float64, n int) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[n]
}

// Referee compares rmqbench with the benchmark tool of the system's own makers, on the same server and in turns.
type Referee struct {
	Tool     string    `json:"tool"`
	ToolPerS []float64 `json:"tool_per_s,omitempty"`
	OursPerS []float64 `json:"rmqbench_per_s,omitempty"`
	Why      string    `json:"why,omitempty"` // the tool has no figure
	// ByRound has the throughput of the tool in the rounds in which it was one more side; see [Manifest.ToolOf].
	ByRound map[int]float64 `json:"tool_per_s_by_round,omitempty"`
}

// RefereeShare is the least share of the tool's throughput that rmqbench must get.
const RefereeShare = 0.9

// Share returns rmqbench's throughput as a share of the tool's; false if that is not known. r may be nil.
func (r *Referee) Share() (float64, bool) {
	if r == nil || len(r.OursPerS) == 0 || len(r.ToolPerS) == 0 {
		return 0, false
	}
	return Median(r.OursPerS) / Median(r.ToolPerS), true
}

// Figures returns the throughputs of the tool: in the rounds if it took part in them, else in the search.
func (r *Referee) Figures() []float64 {
	if len(r.ByRound) > 0 {
		return slices.Sorted(maps.Values(r.ByRound))
	}
	return r.ToolPerS
}

// Objection returns why the figure of rmqbench does not do the system justice, "" if it does. r may be nil.
func (r *Referee) Objection() string {
	share, ok := r.Share()
	if !ok || share >= RefereeShare {
		return ""
	}
	return fmt.Sprintf("rmqbench got only %.2f of the %s that %s got", math.Floor(share*100)/100, FormatRate(Median(r.ToolPerS)), r.Tool)
}

// SearchOf returns the search for a cell, nil if there was none.
func (m *Manifest) SearchOf(c Cell) *Search {
	if len(m.Searches) == 0 {
		return nil
	}
	id := c.ID()
	for _, s := range m.Searches {
		if s != nil && s.Cell == id {
			return s
		}
	}
	return nil
}

// Setting returns the extra factors that have won. s may be nil.
func (s *Search) Setting() map[string]string {
	if s == nil || s.Won < 0 || s.Won >= len(s.Tries) {
		return nil
	}
	return s.Tries[s.Won].Setting
}

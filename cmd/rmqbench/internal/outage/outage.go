// Package outage stores and tabulates the results of rmqbench failover --driver, which kills the leader of each system.
package outage

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
	"rmq/replication/modes"
)

// File holds a [Run].
const File = "outages.json"

// idleRate is the load of a trial without --rate or --replay, in msg/s.
const idleRate = "100"

// Run has the trials of all systems.
type Run struct {
	Schema  int       `json:"schema"`
	Started time.Time `json:"started"`
	Version string    `json:"version"`
	Command []string  `json:"command"`
	Systems []System  `json:"systems"`
}

// System has the trials of one system. Each had a new cluster.
type System struct {
	Driver string         `json:"driver"`
	Cell   results.Cell   `json:"cell,omitzero"` // see [Run.CellOf]
	Target results.Target `json:"target"`
	NextUS []float64      `json:"next_ack_us,omitempty"` // from the kill, for each trial
	Acked  int            `json:"acked"`
	Lost   int            `json:"lost"`
	Absent string         `json:"absent,omitempty"` // why it has fewer trials, or none
}

// CellOf returns the factors of a system. Files that predate System.Cell have them only in the command.
func (r *Run) CellOf(s System) results.Cell {
	if s.Cell.Driver != "" {
		return s.Cell
	}
	c := results.Cell{Driver: s.Driver, Repl: modes.Raft, Topics: 1, Queues: 1, Producers: 1, Window: 1, Rate: idleRate}
	fl := pflag.NewFlagSet("", pflag.ContinueOnError)
	fl.ParseErrorsAllowlist.UnknownFlags = true
	fl.StringVar(&c.Flush, "flush", "async", "")
	size := fl.String("size", "1KiB", "")
	_ = fl.Parse(r.Command) // the command has run, so it is valid
	sizeBytes, _ := results.ParseSize(*size)
	c.SizeBytes = int(sizeBytes)
	return c
}

// Write writes the run into dir.
func (r *Run) Write(dir string) error {
	r.Schema = results.SchemaVersion
	b, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return results.WriteFileAtomic(filepath.Join(dir, File), b)
}

// Read reads the run in dir.
func Read(dir string) (*Run, error) {
	path := filepath.Join(dir, File)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var r Run
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if r.Schema != results.SchemaVersion {
		return nil, fmt.Errorf("%s has schema %d, not %d: use the rmqbench that wrote it", path, r.Schema, results.SchemaVersion)
	}
	return &r, nil
}

// Ranked returns the systems that have a trial, the fastest first.
func (r *Run) Ranked() []System {
	ranked := slices.DeleteFunc(slices.Clone(r.Systems), func(s System) bool { return len(s.NextUS) == 0 })
	slices.SortStableFunc(ranked, func(a, b System) int { return cmp.Compare(results.Median(a.NextUS), results.Median(b.NextUS)) })
	return ranked
}

// Headlined returns a row for each system. The headline names the two fastest.
func (r *Run) Headlined() report.Headlined {
	h := report.Headlined{Rows: [][]string{{"system", "next acknowledgement", "least .. most", "acknowledged", "lost"}}}
	for _, s := range r.Systems {
		h.Rows = append(h.Rows, r.row(s))
		if s.Absent != "" {
			h.Remarks = append(h.Remarks, s.Absent)
		}
	}
	var fastest []string
	group := "a nearly idle group"
	for _, s := range r.Ranked() {
		if r.CellOf(s).Rate != idleRate {
			group = "a group"
		}
		fastest = append(fastest, s.Target.Name+r.setting(s)+" after "+results.FormatUS(results.Median(s.NextUS)))
	}
	if len(fastest) > 0 {
		h.Headline = "When the leader of " + group + " is killed, the first to acknowledge again is " +
			strings.Join(fastest[:min(2, len(fastest))], ", then ") + "."
	}
	return h
}

// setting distinguishes the rows of one system.
func (r *Run) setting(s System) string {
	var rows []results.Cell
	for _, other := range r.Systems {
		rows = append(rows, other.Cell)
	}
	return report.Distinction(s.Cell, rows)
}

func (r *Run) row(s System) []string {
	if len(s.NextUS) == 0 {
		return []string{s.Driver + r.setting(s), "not measured", "–", "–", "–"}
	}
	return []string{
		s.Target.Name + " " + s.Target.Version + r.setting(s),
		results.FormatUS(results.Median(s.NextUS)),
		results.FormatUS(slices.Min(s.NextUS)) + " .. " + results.FormatUS(slices.Max(s.NextUS)),
		strconv.Itoa(s.Acked),
		strconv.Itoa(s.Lost),
	}
}

package fault

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmq/internal/measure/results"
)

// Bound is bytes that may be lost: as the program reported them, and as the audit found them.
type Bound struct {
	Reported int64 `json:"reported"`
	Measured int64 `json:"measured"`
}

// Run is one time that a fault was played, or the sum of several.
type Run struct {
	Key     uint64    `json:"-"` // draws the schedule; the same key gives the same one
	Started time.Time `json:"-"`
	Why     []string  `json:"-"` // broken promises
	Seconds float64   `json:"seconds"`

	Sent          int64 `json:"sent"`
	Acked         int64 `json:"acked"`
	Indeterminate int64 `json:"indeterminate,omitempty"` // no answer, or one that leaves the outcome open
	Failed        int64 `json:"failed,omitempty"`        // refused

	Lost      int64 `json:"lost"`                // acknowledged, and not there
	Phantom   int64 `json:"phantom,omitempty"`   // there, and never sent or refused
	Duplicate int64 `json:"duplicate,omitempty"` // there more often than sent
	Reordered int64 `json:"reordered,omitempty"` // after a later message of its connection, or not at its acked place
	Corrupt   int64 `json:"corrupt,omitempty"`
	Unseen    int64 `json:"unseen,omitempty"` // read by a consumer, and later not there or another

	W        Bound     `json:"w,omitzero"` // the largest of all runs
	L        Bound     `json:"l,omitzero"`
	RTO      []float64 `json:"rto_ms,omitempty"`   // from the fault to the next ack, ms
	Strikes  int       `json:"strikes"`            // how often the fault fell
	Replicas int       `json:"replicas,omitempty"` // directories found equal byte by byte
	Notes    []string  `json:"notes,omitempty"`

	// Only a soak has these.
	Faults  map[string]int `json:"faults,omitempty"`  // how often each fell
	Allowed int64          `json:"allowed,omitempty"` // acknowledged, and lost within what the mode allows; not in Lost
}

// Add adds another run, or a part of this one, to a sum.
func (r *Run) Add(x *Run) {
	r.Seconds += x.Seconds
	r.Sent += x.Sent
	r.Acked += x.Acked
	r.Indeterminate += x.Indeterminate
	r.Failed += x.Failed
	r.Lost += x.Lost
	r.Phantom += x.Phantom
	r.Duplicate += x.Duplicate
	r.Reordered += x.Reordered
	r.Corrupt += x.Corrupt
	r.Unseen += x.Unseen
	r.Allowed += x.Allowed
	r.Strikes += x.Strikes
	r.Replicas += x.Replicas

	// A bound applies to each run alone, so the sum keeps the largest.
	r.W = worse(r.W, x.W)
	r.L = worse(r.L, x.L)

	for _, ms := range x.RTO {
		r.RTO = append(r.RTO, float64(int64(ms+0.5)))
	}
	for _, n := range x.Notes {
		if !slices.Contains(r.Notes, n) {
			r.Notes = append(r.Notes, n)
		}
	}
	for what, n := range x.Faults {
		if r.Faults == nil {
			r.Faults = map[string]int{}
		}
		r.Faults[what] += n
	}
}

func worse(a, b Bound) Bound {
	return Bound{
		Reported: max(a.Reported, b.Reported),
		Measured: max(a.Measured, b.Measured),
	}
}

// Result is one cell of the matrix.
type Result struct {
	Cell string      `json:"cell"`
	Mode string      `json:"mode"`
	Env  Environment `json:"environment"`
	Runs int         `json:"runs"`
	Red  []string    `json:"red,omitempty"` // broken promises, each with the key of its run
	Sum  Run         `json:"sum"`           // of all runs
}

// Add adds a run to the cell.
func (r *Result) Add(x *Run) {
	r.Runs++
	r.Sum.Add(x)
	for _, why := range x.Why {
		r.Red = append(r.Red, fmt.Sprintf("key %d: %s", x.Key, OneLine(why)))
	}
}

// Results are the results of all cells that were played.
type Results struct {
	file string
	All  []*Result // in the order of the matrix, then [Soak]

	Explorer *Exploration
	Pop      []PopRun
	Sweep    *Sweep
}

// Load reads the results in a directory. It is not an error if there are none.
func Load(dir string) (*Results, error) {
	s := &Results{file: filepath.Join(dir, "results.jsonl")}
	b, err := os.ReadFile(s.file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if s.Explorer, err = loadExploration(dir); err != nil {
		return nil, err
	}
	if s.Pop, err = loadPop(dir); err != nil {
		return nil, err
	}
	if s.Sweep, err = loadSweep(dir); err != nil {
		return nil, err
	}
	for d := json.NewDecoder(bytes.NewReader(b)); ; {
		r := &Result{}
		if err := d.Decode(r); errors.Is(err, io.EOF) {
			return s, nil
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", s.file, err)
		}
		s.All = append(s.All, r)
	}
}

// Of returns the result of a cell; nil if it was not played.
func (s *Results) Of(cell, mode string) *Result {
	i := slices.IndexFunc(s.All, func(r *Result) bool {
		return r.Cell == cell && r.Mode == mode
	})
	if i < 0 {
		return nil
	}
	return s.All[i]
}

// For returns the result of a cell, to which runs made in env are to be added. Runs of another build or machine
// do not count: they would pass for evidence of this one.
func (s *Results) For(cell, mode string, env Environment) *Result {
	r := s.Of(cell, mode)
	if r == nil || r.Env != env {
		r = &Result{Cell: cell, Mode: mode, Env: env}
	}
	return r
}

// Save puts a result in the place of the one that its cell has, and writes the file.
func (s *Results) Save(r *Result) error {
	s.All = slices.DeleteFunc(s.All, func(old *Result) bool {
		return old.Cell == r.Cell && old.Mode == r.Mode
	})
	s.All = append(s.All, r)
	slices.SortFunc(s.All, func(a, b *Result) int { return a.place() - b.place() })

	var text bytes.Buffer
	for _, r := range s.All {
		line, err := json.Marshal(r)
		if err != nil {
			return err
		}
		text.Write(append(line, '\n'))
	}
	return results.WriteFileAtomic(s.file, text.Bytes())
}

// place orders cells.
func (r *Result) place() int {
	row := slices.IndexFunc(Matrix, func(s Spec) bool { return s.ID == r.Cell })
	if row < 0 {
		row = len(Matrix) // a soak
	}
	return row*len(Modes) + slices.Index(Modes, r.Mode)
}

// Soak is the cell of clusters that live through many faults in random order, with retention on.
const Soak = "soak"

// OneLine shortens the reason of a failure to one line.
func OneLine(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	return s[:min(len(s), 400)]
}

// Thousands writes an integer with commas.
func Thousands(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

package harness

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// probeBytes estimates the size of the probe's scratch files.
const probeBytes = 2 << 30

// AutoBytes as Workload.MaxBytes allows as much as a fast log writes in the time, as far as the disk has room.
const AutoBytes = -1

const (
	fastestLog = 1500 << 20 // bytes a second
	leastLog   = 256 << 20  // bytes; AutoBytes never allows less
	keptFree   = 0.2        // of the disk: below 15 % a result counts as disturbed
)

// boundBytes turns AutoBytes into a number.
func (p *Plan) boundBytes() {
	if p.Base.MaxBytes != AutoBytes {
		return
	}
	if p.Elsewhere != nil {
		p.Base.MaxBytes = 0 // hosts that ended at different moments would each have the target to themselves for a while
		return
	}

	loadTime := p.Base.Duration + p.Base.Warmup
	if p.lengthens() {
		loadTime = max(loadTime, longestDuration+longestWarmup)
	}
	most := int64(loadTime.Seconds() * fastestLog)
	for _, c := range p.Cells {
		w := p.workload(c)
		most = max(most, w.loadBytes()+w.loadBytes()/8)
	}

	kept := p.keptBytes()
	for _, c := range p.Cells {
		w := p.workload(c)
		fixed := w.loadBytes() // checkFit compares it with the disk
		w.Cell.Rate = "max"
		w.MaxBytes = leastLog
		have, frac := freeSpace(existing(p.dirOf(c)))
		have = max(0, have-kept)
		if storesHere(c) && frac != nil && !Steady(c) {
			// Use only the space above the share that is kept free, but at least an eighth beside the segments: a
			// crowded disk merely disturbs a result, while a part that is cut short breaks it.
			room := aboveKeptFree(have, *frac)
			room = max(room, float64(min(have, w.NeedBytes()+have/8)))

			// NeedBytes adds an eighth to each byte of log, on every node.
			spare := int64((room - float64(w.NeedBytes())) / 1.125)
			most = min(most, max(leastLog+spare/int64(w.Nodes()), fixed+fixed/8))
		}
	}
	p.Base.MaxBytes = max(most, leastLog)
}

// aboveKeptFree returns how many of the free bytes of a disk, which are the share frac of it, a run may use.
func aboveKeptFree(free int64, frac float64) float64 {
	return float64(free) * (1 - keptFree/max(frac, keptFree))
}

// Check looks for problems that would stop the run, before anything is written. Errors are *UsageError.
func (p *Plan) Check() error {
	if err := p.leaveOut(); err != nil {
		return err
	}
	if err := p.placeDrivers(); err != nil {
		return err
	}
	auto := p.Base.MaxBytes == AutoBytes
	p.boundBytes()
	if p.Reps < 1 {
		return usagef("--reps=%d measures nothing: use 1 or more", p.Reps)
	}
	if p.ScheduleReps < 0 {
		return usagef("--schedule-reps=%d is out of range: use 1 or more, or 0 for all of --reps", p.ScheduleReps)
	}
	if len(p.Cells) == 0 {
		return usagef("the matrix is empty: give every factor a value")
	}

	seen := map[string]bool{}
	for _, c := range p.Cells {
		w := p.workload(c)
		if err := w.Validate(); err != nil {
			return &UsageError{err}
		}
		if c.NeighbourPerS() > 0 && p.Elsewhere != nil {
			return usagef("a modest producer does not work across hosts: leave out --hosts and --load-hosts, and use --target")
		}
		if p.Keep && c.SearchesRate() && w.outline().Recorded() {
			return usagef("--keep with a search for the speed: each try would leave a store, name a --speed")
		}
		if p.Drivers[c.Driver] == nil {
			known := slices.Sorted(maps.Keys(p.Drivers))
			return usagef("--driver=%s is unknown: use %s", c.Driver, strings.Join(known, ", "))
		}
		if id := c.ID(); seen[id] {
			return usagef("the matrix holds %s twice: name every level once", id)
		}
		seen[c.ID()] = true
	}

	if err := p.checkFit(auto); err != nil {
		return err
	}

	p.Notes = append(slices.Clip(p.Notes), p.shapeNotes()...)

	earlier := filepath.Join(p.OutDir, results.ManifestFile)
	if _, err := os.Stat(earlier); err == nil && !p.Resume {
		return usagef("%s already holds a run: choose another --out or remove it, or go on with --resume", p.OutDir)
	}
	if p.Elsewhere != nil {
		return nil // the stores are not here
	}
	p.fitProbe()
	return p.checkDirs()
}

// placeDrivers keeps drivers with a network out of a run with a log in process. Beside such a log a user's driver counts
// as in process too, unless it declares a server that others may share.
func (p *Plan) placeDrivers() error {
	log := slices.IndexFunc(p.Cells, func(c results.Cell) bool { return c.Stores() && !c.Networked() })
	for i, c := range p.Cells {
		if log < 0 || !c.Networked() {
			continue
		}
		shared := driverAbilities(p.Drivers[c.Driver]).Shared
		if !factor.IsOther(c.Driver) || shared != nil && shared(c) {
			return usagef("--driver=%s,%s: measure them apart, with and without a network never share a table",
				p.Cells[min(i, log)].Driver, p.Cells[max(i, log)].Driver)
		}
		p.Cells[i].InProcess = true
	}
	return nil
}

// keptBytes returns the disk space of all servers that stay until the run ends.
func (p *Plan) keptBytes() (sum int64) {
	seen := map[string]bool{}
	for _, c := range p.Cells {
		if keeps := driverAbilities(p.Drivers[c.Driver]).Keeps; keeps != nil {
			server, bytes := keeps(c)
			if !seen[server] {
				sum += bytes
			}
			seen[server] = true
		}
	}
	return sum
}

// leaveOut moves the cells that their driver cannot measure to Absent. It is an error if none is left.
func (p *Plan) leaveOut() error {
	p.Cells = slices.DeleteFunc(slices.Clone(p.Cells), func(c results.Cell) bool {
		can := driverAbilities(p.Drivers[c.Driver]).Can
		if can == nil {
			return false
		}
		err := can(c)
		if err != nil {
			absent := results.Absent{Cell: c, Why: err.Error()}
			p.Absent = append(p.Absent, absent)
		}
		return err != nil
	})
	if len(p.Cells) == 0 && len(p.Absent) > 0 {
		return usagef("%s", p.Absent[0].Why)
	}
	return nil
}

package harness

import (
	"slices"

	"rmq/internal/base/vfs"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

const (
	// mostBytes caps estimates far above any disk, so that their sums do not overflow.
	mostBytes = 1 << 56
	// retentionLagS bounds the seconds of load that are on the disk beyond --retain.
	retentionLagS = 5
)

// storesHere reports whether a cell takes disk space in the run's directories.
func storesHere(c results.Cell) bool {
	return c.Stores() && c.Extra["target"] == ""
}

// fixedBytes returns the log that a fixed rate writes in some seconds; 0 if the rate is not fixed.
func (w *Workload) fixedBytes(seconds float64) int64 {
	rate, _ := w.rate() // Validate reports the error
	return int64(min(rate.PerS*seconds*float64(w.recordBytes()), mostBytes))
}

// loadBytes is fixedBytes for warm-up and measurement, or the log of a whole trace.
func (w *Workload) loadBytes() int64 {
	if o := w.outline(); o.Recorded() && w.Cell.Rate != "max" {
		return o.Messages * w.recordBytes()
	}
	return w.fixedBytes((w.Duration + w.Warmup).Seconds())
}

// KnownBytes returns the log that all rounds of a cell write, as far as it is known beforehand: that of a fixed rate and
// of a backlog. It counts one copy.
func (p *Plan) KnownBytes(c results.Cell) int64 {
	w := p.workload(c)
	round := w.loadBytes() + w.backlogMessages()*w.recordBytes()
	return int64(min(float64(round)*float64(p.blocks(c)), mostBytes))
}

// fitProbe drops the probe of a run that only loads running clusters, if this machine has no space for it.
func (p *Plan) fitProbe() {
	own := slices.ContainsFunc(p.Cells, func(c results.Cell) bool { return c.Extra["target"] == "" })
	if have, _ := freeSpace(existing(p.dataDir())); p.Probe != nil && !own && have < probeBytes {
		p.Probe = nil
		p.Notes = append(slices.Clip(p.Notes), "the limits of this machine were not measured: its disk has no space for the probe")
	}
}

// checkFit rejects a fixed rate that MaxBytes or the disk would end early. auto is set if MaxBytes was AutoBytes.
func (p *Plan) checkFit(auto bool) error {
	size := func(n int64) string { return results.FormatBytes(float64(n)) }
	kept := map[string]int64{} // by directory
	for _, c := range p.Cells {
		w := p.workload(c)
		if !c.Stores() || Steady(c) || w.loadBytes() == 0 {
			continue
		}
		load := "--rate=" + c.Rate + " of " + c.Level("size") + " for " + w.Duration.String()
		fix := "shorten --duration or lower --rate"
		// The warm-up ends when it has used its share.
		least := w.fixedBytes(w.Duration.Seconds()) + min(w.fixedBytes(w.Warmup.Seconds()), w.MaxBytes/warmupShare)
		o := w.outline()
		if o.Uneven() {
			least = w.loadBytes()
		}
		if o.Recorded() {
			load = "--replay of " + results.FormatCount(float64(o.Messages)) + " messages"
			fix = "or trace a shorter time"
		}
		if storesHere(c) {
			fix = "add --retain=SIZE, " + fix
		}

		if storesHere(c) && p.Elsewhere == nil {
			dir := p.dirOf(c)
			need := w.NeedBytes()
			if p.Keep {
				kept[dir] += int64(min(float64(need)*float64(p.blocks(c)), mostBytes))
				need = kept[dir]
				fix = "leave --keep out, " + fix
			}
			// Where the segments or a backlog take most of the space, checkDirs has the better advice.
			byLoad := p.Keep || 2*w.loadBytes()*int64(w.Nodes()) > need
			if room := diskRoom(existing(dir)); byLoad && need > room {
				return usagef("%s needs %s of disk with all copies, and %s has room for %s: name another --dir, %s",
					load, size(need), existing(dir), size(room), fix)
			}
		}

		if w.MaxBytes > 0 && least > w.MaxBytes {
			limit := "--max-bytes=" + factor.FormatSize(w.MaxBytes)
			if auto {
				limit = "the " + size(w.MaxBytes) + " that --max-bytes=auto allows on this disk"
			}
			return usagef("%s needs %s of log, above %s: raise --max-bytes, %s", load, size(w.loadBytes()), limit, fix)
		}
	}
	return nil
}

// diskRoom returns the bytes that fit into dir before brokers reject messages.
func diskRoom(dir string) int64 {
	u, err := vfs.OS.Usage(dir)
	if err != nil || u.Total == 0 {
		return mostBytes
	}
	usable := u.Total - u.Free + u.Avail
	return max(0, u.Avail-int64(rejectingFree*float64(usable)))
}

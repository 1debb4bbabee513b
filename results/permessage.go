package results

// PerMessage has counts for each acknowledged message. They vary far less than times do when a machine changes its
// speed. A count is nil where the host or the target does not offer it.
type PerMessage struct {
	Syscalls    *float64 `json:"syscalls,omitempty"`     // reads and writes of the target's processes
	Syncs       *float64 `json:"syncs,omitempty"`        // by the target's own counter
	DiskFlushes *float64 `json:"disk_flushes,omitempty"` // by the device's counter, which other systems have too
	DiskBytes   *float64 `json:"disk_bytes,omitempty"`
}

// PerMessage returns the counts of one measurement.
func (r *Result) PerMessage() PerMessage {
	each := func(counter *int64, scale float64) *float64 {
		if counter == nil {
			return nil
		}
		return share(new(scale*float64(*counter)), float64(r.Counts.Acked))
	}
	ofSpan := r.OverMeasured(1)
	return PerMessage{
		Syscalls:    each(r.Resources.TargetSyscalls, ofSpan),
		Syncs:       each(r.Resources.EngineFlushes, ofSpan),
		DiskFlushes: each(r.Resources.DevFlushes, ofSpan),
		DiskBytes:   each(r.Resources.DevFinalBytes, 1),
	}
}

// medianPerMessage returns the median of each count over the rounds that have it.
func (s *CellSummary) medianPerMessage() PerMessage {
	median := func(pick func(PerMessage) *float64) *float64 {
		var xs []float64
		for _, r := range s.byBlock {
			if v := pick(r.PerMessage()); v != nil {
				xs = append(xs, *v)
			}
		}
		if len(xs) == 0 {
			return nil
		}
		return new(Median(xs))
	}
	return PerMessage{
		Syscalls:    median(func(p PerMessage) *float64 { return p.Syscalls }),
		Syncs:       median(func(p PerMessage) *float64 { return p.Syncs }),
		DiskFlushes: median(func(p PerMessage) *float64 { return p.DiskFlushes }),
		DiskBytes:   median(func(p PerMessage) *float64 { return p.DiskBytes }),
	}
}

package results

import "strings"

// Free shares of a disk.
const (
	rejectingFree = 0.10 // brokers reject messages
	exhaustedFree = 0.03 // rmqbench ends a load that has no bound of bytes
)

// DiskFull reports whether a full disk has spoilt the measurement.
func (r *Result) DiskFull() bool {
	for text := range r.Counts.Failed {
		text = strings.ToLower(text)
		if strings.Contains(text, "no space left") || strings.Contains(text, "disk") && strings.Contains(text, "full") {
			return true
		}
	}
	free := r.Resources.FreeDiskFrac
	if free == nil {
		return false
	}
	spoilt := r.endedEarly() || !r.sustained() || r.Verify != nil && !r.Verify.OK()
	return *free <= rejectingFree && r.Counts.FailedTotal() > 0 || *free <= exhaustedFree && spoilt
}

// freeDiskGate checks that the disk had room. Little room disturbs a result, and none breaks it.
func freeDiskGate(l *gateList, r *Result) {
	limit := "≥ " + FormatPercent(gateFreeDisk)
	free := r.Resources.FreeDiskFrac
	switch {
	case r.DiskFull():
		l.require(nameFreeDisk, "full", limit, false, "the disk was full: free some space or name another --dir")
	case free == nil:
		l.unverified(nameFreeDisk, limit, "statfs not offered")
	default:
		l.add(nameFreeDisk, FormatPercent(*free), limit, *free >= gateFreeDisk)
	}
}

package probe

import (
	"fmt"
	"time"

	"rmq/internal/measure/results"
)

// Names of limits that only the probe gives, beside those of [results].
const (
	// LimitDeviceFlushes counts flush commands seen at the device per fdatasync. Zero on a disk means
	// that it has no volatile write cache, or that a lower layer drops the flushes.
	LimitDeviceFlushes = "flush.device"
	// LimitWriteBackFirst is the first pass of [results.LimitWriteBack], in B/s: the page cache
	// it fills may be memory that a virtual machine has to fetch from its host first.
	LimitWriteBackFirst = "write.back.first"
)

// LimitAppendPadded names [results.LimitAppend] with zeros written up to the end of the page.
func LimitAppendPadded(state string) string {
	return results.LimitAppend(state) + ".padded"
}

// DefaultBudget bounds the time of [Run], DriftBudget that of [Drift].
const (
	DefaultBudget = 25 * time.Second
	DriftBudget   = 4 * time.Second
)

// Options set where and for how long to probe. The zero value of all but Dir is usable.
type Options struct {
	// Dir is on the file system to probe. It must exist; a directory is made inside and removed.
	Dir string
	// Budget is the wall time for everything, clean-up included.
	Budget time.Duration
	// Progress, if set, is called before each step, from the goroutine that called Run.
	Progress func(step string, i, n int)
	// Seed chooses the random offsets.
	Seed int64
}

// SpaceError reports that a directory has less free space than a probe needs.
type SpaceError struct {
	Dir        string
	Need, Have int64 // bytes
}

func (e *SpaceError) Error() string {
	return fmt.Sprintf("probe: %s has %d MiB free and %d MiB are needed: free some space or name another directory",
		e.Dir, e.Have>>20, e.Need>>20)
}

// Verdicts of the large-folio step. The note of [results.LimitFolioBytes] begins with one of them.
const (
	FoliosPresent    = "present"
	FoliosAbsent     = "absent"
	FoliosUnverified = "unverified"
)

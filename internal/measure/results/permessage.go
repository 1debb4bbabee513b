package results

// PerMessage has counts for each acknowledged message. They vary far less than times do when a machine changes its
// speed. A count is nil where the host or the target does not offer it.
type PerMessage struct {
	Syscalls    *float64 `json:"syscalls,omitempty"`     // reads and writes of the target's processes
	Syncs       *float64 `json:"syncs,omitempty"`        // by the target's own counter
	DiskFlushes *float64 `json:"disk_flushes,omitempty"` // by the device's counter, which other systems have too
	DiskBytes   *float64 `json:"disk_bytes,omitempty"`
}

func perMessageOf(value func(metric string) *float64) PerMessage {
	return PerMessage{
		Syscalls:    value("syscalls"),
		Syncs:       value("syncs"),
		DiskFlushes: value("disk-flushes"),
		DiskBytes:   value("disk-bytes"),
	}
}

// Package diskstats reads what Linux counts of a block device.
package diskstats

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
)

// Device names the block device below a directory by its numbers. For file systems without a block device of their
// own (tmpfs, overlay, network, multi-device ones) the kernel keeps no counters.
type Device struct{ Major, Minor uint32 }

// Counts are counters since boot; nil where the kernel keeps none.
type Counts struct {
	ReadBytes, WriteBytes, Writes, Flushes *int64
	DiscardBytes                           int64
}

// String is MAJOR:MINOR, the name of the device in sysfs.
func (d Device) String() string {
	return strconv.Itoa(int(d.Major)) + ":" + strconv.Itoa(int(d.Minor))
}

// Read takes the counters of the device.
func (d Device) Read() Counts {
	return d.readFrom(procfs.DefaultMountPoint)
}

// readFrom picks the device out of the file diskstats in the directory proc (Documentation/admin-guide/iostats).
func (d Device) readFrom(proc string) Counts {
	// procfs would scan the lines of all devices, which takes long enough to show in a p99.
	text, _ := os.ReadFile(filepath.Join(proc, "diskstats")) // other systems have none
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > writtenSectors && fields[0]+":"+fields[1] == d.String() {
			return parse(fields)
		}
	}
	return Counts{}
}

func parse(fields []string) Counts {
	var n [flushes + 1]int64
	for i := readSectors; i < min(len(fields), len(n)); i++ {
		var err error
		if n[i], err = strconv.ParseInt(fields[i], 10, 64); err != nil {
			return Counts{}
		}
	}
	c := Counts{
		ReadBytes:    new(n[readSectors] * procfs.SectorSize),
		WriteBytes:   new(n[writtenSectors] * procfs.SectorSize),
		Writes:       &n[writes],
		DiscardBytes: n[discardedSectors] * procfs.SectorSize,
	}
	if len(fields) > flushes {
		c.Flushes = &n[flushes]
	}
	return c
}

// The fields of a line.
const (
	readSectors      = 5
	writes           = 7
	writtenSectors   = 9
	discardedSectors = 16
	flushes          = 18 // since Linux 5.5
)

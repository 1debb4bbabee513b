// Package diskstats reads what Linux counts of a block device.
package diskstats

import (
	"strconv"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"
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
	// NewFS requires a directory for sysfs too. Nothing is read from it, and a container may have no /sys.
	fs, err := blockdevice.NewFS(proc, proc)
	if err != nil {
		return Counts{}
	}
	devices, _ := fs.ProcDiskstats() // after an error, the devices before the malformed line

	const fieldsWithFlushes = 19 // since Linux 5.5
	for _, s := range devices {
		if s.MajorNumber != d.Major || s.MinorNumber != d.Minor {
			continue
		}
		c := Counts{
			ReadBytes:    new(int64(s.ReadSectors) * procfs.SectorSize),
			WriteBytes:   new(int64(s.WriteSectors) * procfs.SectorSize),
			Writes:       new(int64(s.WriteIOs)),
			DiscardBytes: int64(s.DiscardSectors) * procfs.SectorSize,
		}
		if s.IoStatsCount >= fieldsWithFlushes {
			c.Flushes = new(int64(s.FlushRequestsCompleted))
		}
		return c
	}
	return Counts{}
}

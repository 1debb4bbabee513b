package probe

import (
	"runtime"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"rmq/internal/measure/results"
)

// ntpState describes whether the kernel's clock is synchronised; "" if that cannot be read.
func ntpState() string {
	var t unix.Timex
	if _, err := unix.Adjtimex(&t); err != nil {
		return ""
	}
	if t.Status&unix.STA_UNSYNC != 0 {
		return "not synchronised"
	}
	return "synchronised"
}

// describeCPU fills in what /proc/cpuinfo has about the first core.
func (h hostFiles) describeCPU(fs procfs.FS, r *results.Host) {
	cpu := firstCPU(fs)
	r.CPUModel = strings.TrimSpace(cpu.ModelName)
	r.Microcode = cpu.Microcode
	r.FreqMHz = cpu.CPUMHz
	r.Virtualisation = h.virtualisation(cpu.Flags)
}

// describeFS fills in the size of the file system that holds d.Dir.
func describeFS(d *results.Disk) {
	var fs unix.Statfs_t
	if err := unix.Statfs(d.Dir, &fs); err == nil {
		d.TotalBytes = int64(fs.Blocks) * fs.Frsize
		d.FreeBytes = int64(fs.Bavail) * fs.Frsize
		d.FSFeatures = []string{"block=" + strconv.FormatInt(fs.Bsize, 10)}
	}
}

// firstCPU returns the first entry of /proc/cpuinfo; an empty one if there is none.
func firstCPU(fs procfs.FS) procfs.CPUInfo {
	// On arm64 the file has no model, clock or microcode. Its features never include "hypervisor", so
	// they would make a virtual machine look like hardware.
	if runtime.GOARCH == "arm64" {
		return procfs.CPUInfo{}
	}
	cpus, err := fs.CPUInfo()
	if err != nil || len(cpus) == 0 {
		return procfs.CPUInfo{}
	}
	return cpus[0]
}

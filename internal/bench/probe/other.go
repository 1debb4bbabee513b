//go:build !linux

package probe

import (
	"context"
	"errors"

	"github.com/prometheus/procfs"

	"rmq/internal/base/host"
	"rmq/internal/measure/results"
)

var errNeedsLinux = errors.New("probe: it makes system calls that only Linux has")

// Run fails: it needs Linux.
func Run(context.Context, Options) (results.Probe, error) { return results.Probe{}, errNeedsLinux }

// Drift fails: it needs Linux.
func Drift(context.Context, Options) (results.ProbeRun, error) {
	return results.ProbeRun{}, errNeedsLinux
}

func ntpState() string { return "" }

func (hostFiles) describeCPU(procfs.FS, *results.Host) {}

func describeFS(d *results.Disk) {
	d.TotalBytes, _, d.FreeBytes, _ = host.Space(d.Dir) // zeros are unknown
}

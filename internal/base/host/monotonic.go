package host

import (
	"os"
	"strings"
)

// MonotonicID identifies the origin of [Monotonic], or is "" if that is not known. Processes with the same id can compare their
// readings. A container may have an origin of its own, see time_namespaces(7).
func MonotonicID() string {
	offsets, _ := os.ReadFile("/proc/self/timens_offsets") // other systems and older kernels have none
	return monotonicID(BootID(), string(offsets))
}

func monotonicID(boot, offsets string) string {
	for line := range strings.Lines(offsets) {
		// The first kernels with this file named the clock by its number.
		f := strings.Fields(line)
		if boot != "" && len(f) == 3 && (f[0] == "monotonic" || f[0] == "1") && (f[1] != "0" || f[2] != "0") {
			return boot + "/" + f[1] + "/" + f[2]
		}
	}
	return boot
}

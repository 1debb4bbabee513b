package diskstats

import "golang.org/x/sys/unix"

// Of finds the device of a directory.
func Of(dir string) Device {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return Device{}
	}
	return Device{unix.Major(st.Dev), unix.Minor(st.Dev)}
}

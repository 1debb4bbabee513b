package main

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// loopbackUp brings up the loopback device, which is down in a new network namespace.
func loopbackUp() (err error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, unix.Close(fd))
	}()

	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

// bindMount makes the file at target show the one at source.
func bindMount(source, target string) error { return unix.Mount(source, target, "", unix.MS_BIND, "") }

func unmount(target string) error { return unix.Unmount(target, 0) }

// familyCPU returns the CPU time of this process and of its children that have ended.
func familyCPU() (sum time.Duration) {
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var used unix.Rusage
		_ = unix.Getrusage(who, &used) // it fails only for other arguments
		sum += time.Duration(used.Utime.Nano() + used.Stime.Nano())
	}
	return sum
}

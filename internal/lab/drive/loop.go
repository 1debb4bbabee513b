//go:build linux

package drive

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// attach gives a free loop device to a file. The device is free again when its last user closes or unmounts it.
func attach(path string) (*os.File, error) {
	backing, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = backing.Close() }() // the device has it open
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = control.Close() }() // nothing was written

	// Finding a free device does not reserve it. If another process takes it first (EBUSY), look for the next.
	const patience = 10 * time.Second
	for end := time.Now().Add(patience); ; {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}
		device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		c := unix.LoopConfig{
			Fd:   uint32(backing.Fd()),
			Size: sectorBytes,
			Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR},
		}
		copy(c.Info.File_name[:], serverName)
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &c); err == nil {
			return device, nil
		}
		_ = device.Close() // it is not ours
		if !errors.Is(err, unix.EBUSY) || time.Now().After(end) {
			return nil, fmt.Errorf("attach %s to %s: %w", path, device.Name(), err)
		}
	}
}

// format makes an ext4 on a device. The image is new, so everything that is not written is zeros.
func format(device string) error {
	args := []string{"-q", "-F", "-E", "nodiscard,assume_storage_prezeroed=1", device}
	out, err := exec.Command("mkfs.ext4", args...).CombinedOutput() //nolint:noctx // it takes milliseconds
	if err != nil {
		return fmt.Errorf("mkfs.ext4 %s: %w: %s", device, err, out)
	}
	return nil
}

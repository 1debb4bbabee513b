//go:build linux

package drive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Drive is a drive with an ext4 on it. For one goroutine at a time.
type Drive struct {
	l      layout
	server *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
}

// Missing describes in one line what this machine lacks for a drive, "" if nothing.
func Missing() string {
	if os.Geteuid() != 0 {
		return "a drive that loses power needs root: it mounts file systems"
	}
	for _, name := range []string{"/dev/fuse", "/dev/loop-control"} {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			return fmt.Sprintf("a drive that loses power needs %s: %v", name, err)
		}
		_ = f.Close() // nothing was written
	}
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		return "a drive that loses power needs mkfs.ext4: install e2fsprogs"
	}
	return ""
}

// New makes an empty drive of size bytes with its files in dir, and mounts it at [Drive.Path]. seed determines what
// cuts take from it. The files take no more room than the data written to the drive.
func New(dir string, size int64, seed uint64) (_ *Drive, err error) {
	if why := Missing(); why != "" {
		return nil, errors.New(why)
	}
	if err := removeRemains(); err != nil {
		return nil, fmt.Errorf("remove the drives of a run that was killed: %w", err)
	}
	dir, err = filepath.Abs(dir) // the server works elsewhere
	if err != nil {
		return nil, err
	}
	d := &Drive{l: layout(dir)}
	if err := d.serve(size, seed); err != nil {
		return nil, fmt.Errorf("new drive in %s: %w", dir, err)
	}
	if err := d.mount(format); err != nil {
		return nil, errors.Join(fmt.Errorf("new drive in %s: %w", dir, err), d.Close())
	}
	return d, nil
}

// serve starts the server.
func (d *Drive) serve(size int64, seed uint64) error {
	d.server = exec.Command("/proc/self/exe") //nolint:noctx // it ends with its standard input
	d.server.Args = []string{
		serverName,
		string(d.l),
		strconv.FormatInt(size, 10),
		strconv.FormatUint(seed, 10),
	}
	d.server.Dir = "/"
	// In a process group of its own the server survives the Ctrl-C that ends the test, and cleans up after it.
	d.server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	in, err := d.server.StdinPipe()
	if err != nil {
		return err
	}
	out, err := d.server.StderrPipe()
	if err != nil {
		return err
	}
	d.in = in
	d.out = bufio.NewReader(out)

	if err := d.server.Start(); err != nil {
		return err
	}
	if line, err := d.out.ReadString('\n'); strings.TrimSpace(line) != ready {
		rest, _ := io.ReadAll(d.out) // it has ended
		return errors.Join(fmt.Errorf("%s%s", line, rest), err, d.server.Wait())
	}
	return nil
}

// Path is the directory where the drive is mounted.
func (d *Drive) Path() string { return d.l.mount() }

// mount attaches the drive to a loop device, prepares that, and mounts it.
func (d *Drive) mount(prepare func(device string) error) error {
	device, err := attach(d.l.device())
	if err != nil {
		return err
	}
	defer func() { _ = device.Close() }() // the mount has it
	if err := prepare(device.Name()); err != nil {
		return err
	}
	if err := unix.Mount(device.Name(), d.Path(), "ext4", 0, "errors=remount-ro"); err != nil {
		return fmt.Errorf("mount %s at %s: %w", device.Name(), d.Path(), err)
	}
	return nil
}

// Cut takes the power: a random part of what was written since the last flush is gone, and every later call fails until
// [Drive.Restore].
//
// Send SIGKILL to all processes that use the drive before the call, and wait for their end after it. A server that
// ignores the error of its fsync would go on acknowledging, and be accused of a loss that no power cut can cause.
func (d *Drive) Cut() (l Loss, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cut the power of %s: %w", d.l, err)
		}
	}()

	// Have the kernel write what it has in memory, in any order, up to the first flush: there the power fails.
	// Otherwise the drive's cache would be empty most of the time, and a cut would only take what the kernel had not
	// written yet.
	if answer, err := d.ask(failCommand); err != nil || answer != ready {
		return l, errors.Join(err, errors.New(answer))
	}
	mount, err := os.Open(d.Path())
	if err == nil {
		_ = unix.Syncfs(int(mount.Fd())) // it fails with the power
		err = mount.Close()
	}

	answer, askErr := d.ask(cutCommand)
	if err := errors.Join(err, askErr); err != nil {
		return l, err
	}
	if _, err := fmt.Sscanf(answer, answerFormat, &l.Cached, &l.Lost); err != nil {
		return l, errors.New(answer)
	}
	return l, nil
}

// ask sends a command to the server and returns its answer.
func (d *Drive) ask(command string) (string, error) {
	if _, err := fmt.Fprintln(d.in, command); err != nil {
		return "", err
	}
	answer, err := d.out.ReadString('\n')
	return strings.TrimSpace(answer), err
}

// Restore gives the drive power again after a cut, and mounts what is left on it. No process may use it.
func (d *Drive) Restore() error {
	const patience = 10 * time.Second // for the kernel to close the files of a killed process
	for end := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
		err := unix.Unmount(d.Path(), 0)
		if err == nil || errors.Is(err, unix.EINVAL) { // EINVAL: it is not mounted
			return d.mount(func(string) error { return nil })
		}
		if !errors.Is(err, unix.EBUSY) || time.Now().After(end) {
			return fmt.Errorf("unmount %s after a power cut: %w: end all processes that use it first",
				d.Path(), err)
		}
	}
}

// Close unmounts the drive and removes its files.
func (d *Drive) Close() error {
	err := d.in.Close()
	said, readErr := io.ReadAll(d.out)
	if err = errors.Join(err, readErr, d.server.Wait()); err != nil {
		return fmt.Errorf("close the drive in %s: %w: %s", d.l, err, said)
	}
	return nil
}

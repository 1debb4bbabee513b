package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/base/host"
)

// Process is a running daemon, as described by its pid file.
//
// The file is <home>/run/<role>-<port>.pid, or <role>-<host>-<port>.pid where the process listens on
// one address only. Its first line is the number of the process, then come config=FILE and
// address=HOST:PORT. The process holds a lock (flock) on it as long as it lives, so that neither a
// file that a killed process left behind nor a number that the kernel gave away again is taken for
// it.
type Process struct {
	PID     int
	Role    string // "broker", "namesrv"
	Config  string // the file that it was started with, absolute and without links; "" for none
	Address string // where it listens
	HTTP    string // where its pages are; "" for none
	Path    string // the pid file
}

// RunDir returns the directory of the pid files of a ROCKETMQ_HOME. Without a home it is a directory of the user.
func RunDir(home string) (string, error) {
	if home != "" {
		return filepath.Join(home, "run"), nil
	}
	user := config.UserHome()
	if user == "" {
		return "", errors.New("no place for pid files: set ROCKETMQ_HOME or HOME")
	}
	return filepath.Join(user, ".rmq", "run"), nil
}

// Homes returns the homes that get the pid file of a daemon. Without a ROCKETMQ_HOME they are the user's (""), where the tools of
// the next release find it, and that of an unpacked archive, where other users do. A prefix such as /usr has no conf.
func Homes(home string) []string {
	unpacked := config.Installation()
	if _, err := os.Stat(filepath.Join(unpacked, "conf")); home != "" || unpacked == "" || err != nil {
		return []string{home}
	}
	return []string{"", unpacked}
}

// PIDFile is the pid file of this process.
type PIDFile struct {
	f    *os.File
	path string
}

// WritePID records that this process runs in a role and listens on bind ("" for all) and port.
// configFile is the file that it was started with, or "". Call it once the process listens, so that
// no other process can have the same file.
func WritePID(home, role, bind string, port int, configFile string) (*PIDFile, error) {
	dir, err := RunDir(home)
	if err != nil {
		return nil, err
	}
	// Any user may ask whether the units of the packages are ready. The file has nothing that ps does not show.
	mode := os.FileMode(0o750)
	if strings.HasPrefix(dir, packagedHomes+"/") {
		mode = 0o755
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return nil, err
	}
	if configFile != "" {
		if configFile, err = realPath(configFile); err != nil {
			return nil, err
		}
	}

	name := role + "-"
	if bind != "" {
		// Windows rejects the colons of an IPv6 address in a file name.
		if runtime.GOOS == "windows" {
			name += strings.ReplaceAll(bind, ":", "_") + "-"
		} else {
			name += bind + "-"
		}
	}
	name = filepath.Join(dir, name+strconv.Itoa(port)+".pid")
	f, err := lockFile(name, mode&^0o111)
	if err != nil {
		return nil, fmt.Errorf("write pid file: %w", err)
	}

	address := net.JoinHostPort(bind, strconv.Itoa(port))
	text := fmt.Sprintf("%d\nconfig=%s\naddress=%s\n", os.Getpid(), configFile, address)
	// Readers take the file for stale until the lock is held, so it is locked first and written then.
	if err = f.Truncate(0); err == nil {
		_, err = f.WriteAt([]byte(text), 0)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("write pid file: %w", err), f.Close())
	}
	return &PIDFile{f, name}, nil
}

// lockFile creates the file and locks it. The file begins empty, so that no reader finds the number of a killed
// process in it.
func lockFile(name string, mode os.FileMode) (*os.File, error) {
	for try := 0; ; try++ {
		f, err := host.OpenFile(name, os.O_RDWR|os.O_CREATE, mode)
		if err != nil {
			return nil, err
		}
		locked, err := host.TryLock(f, true)

		// Another process may have removed the file between the open and the lock. The lock counts only if name
		// still leads to the file that is open here.
		var mine, there os.FileInfo
		if err == nil && locked {
			mine, err = f.Stat()
		}
		if err == nil && locked {
			there, err = os.Stat(name)
			current := err == nil && os.SameFile(mine, there)
			if errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
			switch {
			case current && mine.Size() == 0:
				return f, nil
			case current:
				// A killed process left it behind. The next try creates an empty one.
				err = os.Remove(name)
			}
		}

		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		if !locked {
			if try == 100 {
				return nil, fmt.Errorf("%s is held by a process that runs", name)
			}
			// A process that checks whether the file is stale holds the lock for a moment.
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// AddHTTP records the address of this process's pages.
func (p *PIDFile) AddHTTP(addr net.Addr) error {
	end, err := p.f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	_, err = p.f.WriteAt([]byte("http="+addr.String()+"\n"), end)
	return err
}

// Remove takes the file away. It is the last thing that a process does.
func (p *PIDFile) Remove() error {
	return errors.Join(os.Remove(p.path), p.f.Close())
}

// Processes lists the daemons of a role that run under a home, ordered by the names of their files. It removes the
// files of killed ones.
func Processes(home, role string) ([]Process, error) {
	dir, err := RunDir(home)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var found []Process
	for _, e := range entries {
		ofRole := strings.HasPrefix(e.Name(), role+"-") && strings.HasSuffix(e.Name(), ".pid")
		if !ofRole {
			continue
		}
		p, running, err := readPID(filepath.Join(dir, e.Name()), role)
		if err != nil {
			return nil, err
		}
		if running {
			found = append(found, p)
		}
	}
	return found, nil
}

// packagedHomes has the homes of the systemd units, under the names of their roles.
const packagedHomes = "/var/lib/rmq"

// Find returns the daemons of a role that a tool means, those started with configFile if that is set. Without a home they are
// this user's, or else those of this installation, or else the one of the packages.
func Find(home, role, configFile string) ([]Process, error) {
	others := func(p Process) bool { return configFile != "" && !p.StartedWith(configFile) }
	found, err := Processes(home, role)
	if found = slices.DeleteFunc(found, others); len(found) > 0 || home != "" {
		return found, err
	}
	for _, shared := range append(Homes("")[1:], filepath.Join(packagedHomes, role)) {
		found, sharedErr := Processes(shared, role)
		if !errors.Is(sharedErr, fs.ErrPermission) { // it is not this user's to find
			err = errors.Join(err, sharedErr)
		}
		// Another user may write those files, and must not make root signal a process of a third.
		found = slices.DeleteFunc(found, func(p Process) bool {
			return others(p) || !host.SameOwner(p.Path, "/proc/"+strconv.Itoa(p.PID))
		})
		if len(found) > 0 {
			return found, nil
		}
	}
	return nil, err
}

// readPID reads a pid file, and removes it if its process is gone.
func readPID(name, role string) (p Process, running bool, err error) {
	f, err := host.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrPermission) {
		f, err = host.OpenFile(name, os.O_RDONLY, 0)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return p, false, nil
	}
	if err != nil {
		return p, false, err
	}
	defer func() { _ = f.Close() }() // only read

	// A running daemon keeps its file locked, so a lock that succeeds proves that the file is stale.
	stale, err := host.TryLock(f, false)
	if err != nil {
		return p, false, fmt.Errorf("lock %s: %w", name, err)
	}
	if stale {
		return p, false, removeStale(f, name)
	}

	text, err := io.ReadAll(f) // the process may remove the file meanwhile
	if err != nil {
		return p, false, err
	}
	p = Process{Role: role, Path: name}
	for i, line := range strings.Split(string(text), "\n") {
		key, value, _ := strings.Cut(line, "=")
		switch {
		case i == 0 && len(text) == 0:
			return p, false, nil // it is about to be written
		case i == 0:
			if p.PID, err = strconv.Atoi(line); err != nil || p.PID <= 0 {
				return p, false, fmt.Errorf("%s does not begin with the number of a process: %q", name, line)
			}
		case key == "config":
			p.Config = value
		case key == "address":
			p.Address = value
		case key == "http":
			p.HTTP = value
		}
	}
	return p, true, nil
}

// removeStale removes a file whose process is gone, unless another process does.
func removeStale(f *os.File, name string) error {
	if taken, err := host.TryLock(f, true); err != nil || !taken {
		return err
	}
	mine, err := f.Stat()
	if err != nil {
		return err
	}
	there, err := os.Stat(name)
	if err == nil && os.SameFile(mine, there) {
		err = os.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// StartedWith reports whether the process was started with a configuration file, by whatever name.
func (p *Process) StartedWith(configFile string) bool {
	name, err := realPath(configFile)
	return err == nil && name == p.Config
}

// Terminate signals the process to drain and end.
func (p *Process) Terminate() error {
	// The handle refers to the process that has the number now. If the pid file is still locked after the handle was
	// taken, that process is the daemon.
	handle, err := os.FindProcess(p.PID)
	if err != nil {
		return fmt.Errorf("stop process %d: %w", p.PID, err)
	}
	defer func() { _ = handle.Release() }() // it cannot fail
	if running, err := p.running(); err != nil || !running {
		return err
	}
	if err := host.Signal(handle, syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop process %d: %w", p.PID, err)
	}
	return nil
}

// WaitGone waits until the process has ended.
func (p *Process) WaitGone(ctx context.Context) error {
	t := time.NewTicker(10 * time.Millisecond)
	defer t.Stop()
	for {
		running, err := p.running()
		if err != nil || !running {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
	}
}

func (p *Process) running() (bool, error) {
	now, running, err := readPID(p.Path, p.Role)
	return running && now.PID == p.PID, err
}

// realPath is an absolute name without links, so that two names of a file can be compared.
func realPath(name string) (string, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(name)
}

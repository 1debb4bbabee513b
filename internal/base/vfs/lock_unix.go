//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// lockTable holds the locks of this process. The kernel gives a second record lock of the same
// process freely, and forgets all of them when any descriptor of the file is closed, so a second
// taker must be refused before it opens anything.
var lockTable = struct {
	sync.Mutex
	held map[inode]bool
}{held: map[inode]bool{}}

type inode struct{ dev, ino uint64 }

func inodeOf(st *unix.Stat_t) inode {
	return inode{uint64(st.Dev), st.Ino} //nolint:unconvert // it has 32 bits on macOS
}

func (osFS) Lock(name string) (io.Closer, error) {
	lockTable.Lock()
	defer lockTable.Unlock()

	fail := func(err error) (io.Closer, error) {
		return nil, &os.PathError{Op: "lock", Path: name, Err: err}
	}

	// Check the table before opening the file: closing a second descriptor would drop this process's lock.
	var st unix.Stat_t
	err := retry(func() error {
		return unix.Stat(name, &st)
	})
	if err == nil && lockTable.held[inodeOf(&st)] {
		return nil, &LockedError{Path: name, PID: os.Getpid()}
	}

	isDir := err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR
	flag := unix.O_RDWR | unix.O_CREAT | unix.O_CLOEXEC
	if isDir {
		flag = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	}
	var fd int
	err = retry(func() (err error) {
		fd, err = unix.Open(name, flag, FileMode)
		return err
	})
	if err != nil {
		return fail(err)
	}

	err = retry(func() error {
		return unix.Fstat(fd, &st)
	})
	if err != nil {
		_ = unix.Close(fd) // nothing was written
		return fail(err)
	}
	id := inodeOf(&st)
	if lockTable.held[id] {
		// A file that we have locked was renamed to name between the stat and the open. Closing the
		// descriptor would drop that lock, so it stays open.
		return nil, &LockedError{Path: name, PID: os.Getpid()}
	}

	take := takeFile
	if isDir {
		take = takeDir
	}
	pid, err := take(fd, id)
	if err == unix.EAGAIN || err == unix.EACCES { //nolint:errorlint // a bare errno
		_ = unix.Close(fd) // we hold nothing on it
		return nil, &LockedError{Path: name, PID: pid}
	}
	if err != nil {
		_ = unix.Close(fd) // the error above is the one to report
		return fail(err)
	}
	lockTable.held[id] = true
	return &osLock{name: name, id: id, fd: fd}, nil
}

// takeFile locks byte 0 and writes [LockText]. If another process holds the lock, it returns that pid with the error.
func takeFile(fd int, _ inode) (pid int, err error) {
	want := unix.Flock_t{Type: unix.F_WRLCK, Len: 1}
	err = retry(func() error {
		return unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &want)
	})
	if err != nil {
		holder := unix.Flock_t{Type: unix.F_WRLCK, Len: 1}
		if unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &holder) == nil && holder.Type != unix.F_UNLCK {
			pid = int(holder.Pid)
		}
		return pid, err
	}
	if _, err := unix.Pwrite(fd, []byte(LockText), 0); err != nil {
		return 0, err
	}
	return 0, retry(func() error {
		return unix.Fsync(fd)
	})
}

// takeDir locks a directory. With EAGAIN it returns the pid of the holder, if /proc shows it.
func takeDir(fd int, id inode) (pid int, err error) {
	err = retry(func() error {
		return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
	})
	switch {
	case errors.Is(err, unix.EAGAIN):
		return flockHolder(id), err
	case errors.Is(err, unix.EBADF), errors.Is(err, unix.ENOLCK), errors.Is(err, unix.EOPNOTSUPP):
		// A network file system may refuse to lock a read-only descriptor. lockTable and the store's
		// lock file still apply.
		return 0, nil
	}
	return 0, err
}

// flockHolder looks for the owner of a flock: "1: FLOCK ADVISORY WRITE <pid> <maj>:<min>:<ino> 0 EOF".
func flockHolder(id inode) (pid int) {
	b, err := os.ReadFile("/proc/locks")
	if err != nil {
		return 0
	}

	inoSuffix := ":" + strconv.FormatUint(id.ino, 10)
	dev := fmt.Sprintf("%02x:%02x:", unix.Major(id.dev), unix.Minor(id.dev))
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 6 || f[1] != "FLOCK" || !strings.HasSuffix(f[5], inoSuffix) {
			continue
		}
		n, err := strconv.Atoi(f[4])
		if err != nil {
			continue
		}
		// The first lock on this inode number counts, unless a later one matches the device too.
		if pid == 0 || strings.HasPrefix(f[5], dev) {
			pid = n
		}
	}
	return pid
}

type osLock struct {
	name string
	id   inode
	fd   int // -1 after Close; guarded by lockTable
}

func (l *osLock) Close() error {
	lockTable.Lock()
	defer lockTable.Unlock()
	if l.fd < 0 {
		return nil
	}
	delete(lockTable.held, l.id)
	// A child between fork and exec shares the descriptor, and would keep a flock beyond the close.
	_ = unix.Flock(l.fd, unix.LOCK_UN) // the close is what remains
	err := unix.Close(l.fd)
	l.fd = -1
	if err != nil {
		return &os.PathError{Op: "unlock", Path: l.name, Err: err}
	}
	return nil
}

// LockHolder reports whether a process has the lock of the lock file name, and its id if that is known. It changes nothing.
func LockHolder(name string) (pid int, held bool) {
	lockTable.Lock()
	defer lockTable.Unlock()
	var st unix.Stat_t
	if unix.Stat(name, &st) != nil {
		return 0, false
	}
	if lockTable.held[inodeOf(&st)] {
		return os.Getpid(), true
	}
	f, err := os.Open(name)
	if err != nil {
		return 0, false
	}
	defer f.Close() //nolint:errcheck // only read
	holder := unix.Flock_t{Type: unix.F_WRLCK, Len: 1}
	if unix.FcntlFlock(f.Fd(), unix.F_GETLK, &holder) != nil || holder.Type == unix.F_UNLCK {
		return 0, false
	}
	return int(holder.Pid), true
}

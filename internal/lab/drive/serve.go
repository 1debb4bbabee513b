//go:build linux

package drive

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// serverName is argument 0 of the process that serves a drive. It runs the same program as its parent, so no other
// has to be built. The other arguments are the directory, the size and the seed.
//
// The server needs a process of its own: a thread of a killed test that waits for the drive would wait for its own
// process, and the process for that thread. The server ends with its standard input, and cleans up also when the test
// was killed.
const serverName = "rmq-drive"

// Commands come on standard input, answers go to standard error.
const (
	failCommand  = "fail" // at the next flush
	cutCommand   = "cut"  // now, if it has not failed; answerFormat is the answer, with the fields of a [Loss]
	answerFormat = "cached=%d lost=%d"
	ready        = "ready"
)

func init() {
	if os.Args[0] != serverName {
		return
	}
	if err := serve(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve(args []string) (err error) {
	if len(args) != 3 {
		return fmt.Errorf("%s wants a directory, a size and a seed, not %q", serverName, args)
	}
	l := layout(args[0])
	size, sizeErr := strconv.ParseInt(args[1], 10, 64)
	seed, seedErr := strconv.ParseUint(args[2], 10, 64)
	if err := errors.Join(sizeErr, seedErr); err != nil {
		return err
	}

	for _, dir := range []string{l.fuse(), l.mount()} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	now, err := os.OpenFile(l.image(), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.remove())
		}
	}()
	// The lock keeps removeRemains away from this drive for as long as the server lives.
	if err := unix.Flock(int(now.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	old, err := os.OpenFile(l.before(), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	m, err := newImage(now, old, size, seed)
	if err != nil {
		return err
	}

	server, err := fs.Mount(l.fuse(), &root{m: m}, &fs.Options{MountOptions: fuse.MountOptions{
		Name:              serverName,
		FsName:            serverName,
		MaxWrite:          512 << 10,
		DirectMountStrict: true,
		DisableXAttrs:     true,
		Logger:            log.New(io.Discard, "", 0), // standard error is for answers
	}})
	if err != nil {
		return fmt.Errorf("mount a FUSE file system at %s: %w", l.fuse(), err)
	}
	err = obey(m)

	// Without power, unmounting writes nothing.
	_, cutErr := m.cut()
	err = errors.Join(err, cutErr, l.remove())
	// The loop device closes its file a moment later, or when the last process that uses the drive ends.
	time.AfterFunc(5*time.Second, func() { os.Exit(0) })
	server.Wait()
	return err
}

// obey carries out commands until the user closes standard input or ends.
func obey(m *image) error {
	fmt.Fprintln(os.Stderr, ready)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		switch in.Text() {
		case failCommand:
			m.failAtFlush()
			fmt.Fprintln(os.Stderr, ready)
		case cutCommand:
			loss, err := m.cut()
			if err != nil {
				return err
			}
			fmt.Fprintf(os.Stderr, answerFormat+"\n", loss.Cached, loss.Lost)
		default:
			return fmt.Errorf("%s does not know the command %q", serverName, in.Text())
		}
	}
	return nil
}

// root is the directory of the FUSE file system, with one file.
type root struct {
	fs.Inode
	m *image
}

var _ fs.NodeOnAdder = (*root)(nil)

func (r *root) OnAdd(ctx context.Context) {
	inode := r.NewPersistentInode(ctx, &file{m: r.m}, fs.StableAttr{Mode: syscall.S_IFREG})
	r.AddChild(fileName, inode, false)
}

// file is the drive as the loop device sees it.
type file struct {
	fs.Inode
	m *image
}

var (
	_ fs.NodeOpener    = (*file)(nil)
	_ fs.NodeGetattrer = (*file)(nil)
	_ fs.FileReader    = (*handle)(nil)
	_ fs.FileWriter    = (*handle)(nil)
	_ fs.FileFsyncer   = (*handle)(nil)
)

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode = 0o600
	out.Size = uint64(f.m.size)
	return 0
}

// Open has the kernel pass on every call at once: its page cache would hide writes from a cut.
func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return f.m.handle(), fuse.FOPEN_DIRECT_IO, 0
}

func (h *handle) Read(_ context.Context, dest []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, err := h.read(dest, off)
	return fuse.ReadResultData(dest[:n]), fs.ToErrno(err)
}

func (h *handle) Write(_ context.Context, b []byte, off int64) (uint32, syscall.Errno) {
	if err := h.write(b, off); err != nil {
		return 0, fs.ToErrno(err)
	}
	return uint32(len(b)), 0
}

func (h *handle) Fsync(context.Context, uint32) syscall.Errno {
	return fs.ToErrno(h.flush())
}

// layout is the directory of a drive, with the names in it.
type layout string

const fileName = "drive"

func (l layout) image() string  { return filepath.Join(string(l), "image") }
func (l layout) before() string { return filepath.Join(string(l), "before") }
func (l layout) fuse() string   { return filepath.Join(string(l), "fuse") }
func (l layout) device() string { return filepath.Join(l.fuse(), fileName) }
func (l layout) mount() string  { return filepath.Join(string(l), "mount") }

// unmount unmounts both file systems, also if they are in use: the kernel lets go of them when their last user ends.
func (l layout) unmount() error {
	var errs []error
	for _, dir := range []string{l.mount(), l.fuse()} {
		err := unix.Unmount(dir, unix.MNT_DETACH)
		notMounted := errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT)
		if err != nil && !notMounted {
			errs = append(errs, fmt.Errorf("unmount %s: %w", dir, err))
		}
	}
	return errors.Join(errs...)
}

// remove removes everything that a drive has made.
func (l layout) remove() error {
	if err := l.unmount(); err != nil {
		return err
	}
	var errs []error
	for _, name := range []string{l.mount(), l.fuse(), l.before(), l.image()} {
		if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"rmq/internal/base/host"
)

// Log is the log of a process. Its Logger may be used by any number of goroutines.
type Log struct {
	*slog.Logger
	level *slog.LevelVar
	file  *rotatedFile // nil: standard output
}

// OpenLog opens the log that c configures: stdout, or a file that begins again when it reaches
// LogMaxSize.
func OpenLog(c *Config, stdout io.Writer) (*Log, error) {
	l := &Log{level: &slog.LevelVar{}}
	l.SetLevel(c.LogLevel)
	w := stdout
	if c.LogFile != "" {
		f, err := openRotated(c.LogFile, int64(c.LogMaxSize), c.LogMaxFiles)
		if err != nil {
			return nil, fmt.Errorf("open logFile: %w", err)
		}
		l.file = f
		w = f
	}
	o := &slog.HandlerOptions{Level: l.level}
	if c.LogFormat == "json" {
		l.Logger = slog.New(slog.NewJSONHandler(w, o))
	} else {
		l.Logger = slog.New(slog.NewTextHandler(w, o))
	}
	return l, nil
}

// SetLevel sets the lowest level that is logged: DEBUG, INFO, WARN or ERROR.
func (l *Log) SetLevel(level string) {
	var v slog.Level
	if err := v.UnmarshalText([]byte(level)); err != nil {
		panic("BUG: no level of a log: " + level)
	}
	l.level.Set(v)
}

// Reopen continues in a new file of the same name, after the old one was moved away.
func (l *Log) Reopen() error {
	if l.file == nil {
		return nil
	}
	return l.file.reopen()
}

// Close closes the file, if there is one.
func (l *Log) Close() error {
	if l.file == nil {
		return nil
	}
	return l.file.close()
}

// rotatedFile is a log file and the older ones after it: name.1 is the newest of those.
type rotatedFile struct {
	name string
	max  int64 // bytes of one file
	keep int   // older files

	mu   sync.Mutex
	f    *os.File
	size int64
}

func openRotated(name string, maxBytes int64, keep int) (*rotatedFile, error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o750); err != nil {
		return nil, err
	}
	r := &rotatedFile{name: name, max: maxBytes, keep: keep}
	return r, r.open()
}

func (r *rotatedFile) open() error {
	f, err := host.OpenFile(r.name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r.f = f
	r.size = info.Size()
	return nil
}

// Write takes one line. A line that cannot be written is lost; the process goes on.
func (r *rotatedFile) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.f == nil {
		return 0, fs.ErrClosed
	}
	if r.size > 0 && r.size+int64(len(line)) > r.max {
		r.rotate()
	}
	n, err := r.f.Write(line)
	r.size += int64(n)
	return n, err
}

// rotate moves every file one place back. If that fails, the present file stays in use. The caller holds r.mu.
func (r *rotatedFile) rotate() {
	r.size = 0 // not to be tried again with the next line
	for i := r.keep; i > 1; i-- {
		newer := r.name + "." + strconv.Itoa(i-1)
		older := r.name + "." + strconv.Itoa(i)
		err := os.Rename(newer, older)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
	if os.Rename(r.name, r.name+".1") != nil {
		return
	}
	old := r.f
	if r.open() != nil {
		return
	}
	_ = old.Close() // nothing is buffered: every line had its own write
}

// reopen keeps the old file where the new one cannot be opened.
func (r *rotatedFile) reopen() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.f
	if old == nil {
		return fs.ErrClosed
	}
	if err := r.open(); err != nil {
		return err
	}
	return old.Close()
}

func (r *rotatedFile) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.f == nil {
		return nil
	}
	f := r.f
	r.f = nil
	return f.Close()
}

// Package disk has the errors that the parts of the engine share, and their reads of a disk that may be failing.
package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
)

// Errors of package engine, which documents them.
var (
	ErrIndeterminate  = errors.New("outcome unknown: the record may have been stored")
	ErrNotFound       = errors.New("not found")
	ErrBusy           = errors.New("store is busy")
	ErrPoisoned       = errors.New("store is poisoned")
	ErrOffsetTooSmall = errors.New("offset is before the log")
	ErrOffsetTooLarge = errors.New("offset is after the end of the log")
	ErrUnsupported    = errors.New("not supported")
	ErrRepairing      = errors.New("corruption is not repaired yet")
)

// ErrUnsteady means that a disk returns different bytes for one place.
var ErrUnsteady = errors.New("two reads of the same bytes differ: check the disk")

// CorruptionError is damage that recovery must not cut away by itself.
type CorruptionError struct {
	Path   string
	Offset int64 // absolute
	What   string
	Err    error
}

func (e *CorruptionError) Error() string {
	s := fmt.Sprintf("%s is corrupt at offset %d: %s", e.Path, e.Offset, e.What)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *CorruptionError) Unwrap() error { return e.Err }

// IsDamage reports whether err comes from damaged, missing or short files of a store, so that another copy of the log
// is needed.
func IsDamage(err error) bool {
	return errors.As(err, new(*CorruptionError)) ||
		errors.As(err, new(*mappedfile.GapError)) ||
		errors.As(err, new(*mappedfile.SizeError))
}

// IsLoss reports whether err is about corruption that no repair is going to remove.
func IsLoss(err error) bool {
	return IsDamage(err) && !errors.Is(err, ErrRepairing)
}

// IsUnreadable reports whether err comes from a file that is missing or short, or from a bad sector.
func IsUnreadable(err error) bool {
	return errors.Is(err, fs.ErrNotExist) ||
		errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, io.EOF) ||
		errors.Is(err, vfs.ErrIO)
}

// SpaceErr turns a full disk into a [SpaceError] that names the file.
func SpaceErr(fsys vfs.FS, name string, need int64, err error) error {
	if err == nil || !mappedfile.IsFull(err) {
		return err
	}
	u := vfs.UsageNear(fsys, name)
	return &mappedfile.SpaceError{Path: name, Need: need, Have: u.Avail, Err: err, NoInodes: u.NoInodes}
}

package tables

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"rmq/internal/base/vfs"
)

// ConfigFile is a file below config, as it was read.
type ConfigFile struct {
	Path string
	Text []byte
	Err  error // why it cannot be used
}

// ErrEmptyFile is the fault of a file that has only white space.
var ErrEmptyFile = errors.New("it is empty")

// ReadConfigFile reads a file from the disk, past the page cache.
func ReadConfigFile(fsys vfs.FS, path string) ConfigFile {
	text, err := vfs.ReadUncached(fsys, path)
	if err == nil && len(bytes.TrimSpace(text)) == 0 {
		err = ErrEmptyFile
	}
	return ConfigFile{path, text, err}
}

// ReadWithBackup reads a file and its previous version, see package bakfile.
func ReadWithBackup(fsys vfs.FS, path string) (file, backup ConfigFile) {
	return ReadConfigFile(fsys, path), ReadConfigFile(fsys, path+".bak")
}

// Missing reports whether the file does not exist.
func (f *ConfigFile) Missing() bool {
	return errors.Is(f.Err, fs.ErrNotExist)
}

// corrupt reports whether the file exists and cannot be used.
func (f *ConfigFile) corrupt() bool {
	return f.Err != nil && !f.Missing()
}

// Refusal returns the error for a file that has no sound copy. A missing or empty file is no error.
func (f *ConfigFile) Refusal(orEdit string) error {
	if !f.corrupt() || errors.Is(f.Err, ErrEmptyFile) {
		return nil
	}
	return fmt.Errorf("%s is corrupt: %w: put a good copy there, take the file away to start without it, or, %s",
		f.Path, f.Err, orEdit)
}

// SetAside keeps a file that cannot be used as NAME.broken, and logs that. source names what replaces it, and orEdit how
// an operator's edit takes effect. It reports whether the file was at fault.
func (f *ConfigFile) SetAside(fsys vfs.FS, log *slog.Logger, source, orEdit string) bool {
	// A crash between the two renames of a save leaves the new file under its temporary name. That is no fault.
	if _, err := fsys.Stat(f.Path + ".tmp"); err == nil && f.Missing() {
		return false
	}
	args := []any{"file", f.Path, "cause", f.Err, "from", source}
	if !f.Missing() {
		kept := f.Path + ".broken"
		if err := fsys.Rename(f.Path, kept); err != nil {
			kept = err.Error() // the next save replaces the file
		}
		args = append(args, "keptAs", kept, "fix", "check the disk, or, "+orEdit)
	}
	log.Warn("a file of metadata is corrupt, edited or missing, and is written again", args...)
	return true
}

package broker

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"rmq/internal/vfs"
)

// configFile is a file below config, as it was read.
type configFile struct {
	path string
	text []byte
	err  error // why it cannot be used
}

var errEmptyFile = errors.New("it is empty")

// readConfigFile reads a file from the disk, past the page cache.
func readConfigFile(fsys vfs.FS, path string) configFile {
	text, err := vfs.ReadUncached(fsys, path)
	if err == nil && len(bytes.TrimSpace(text)) == 0 {
		err = errEmptyFile
	}
	return configFile{path, text, err}
}

// readWithBackup reads a file and its previous version, see package bakfile.
func readWithBackup(fsys vfs.FS, path string) (file, backup configFile) {
	return readConfigFile(fsys, path), readConfigFile(fsys, path+".bak")
}

// missing reports whether the file does not exist.
func (f *configFile) missing() bool {
	return errors.Is(f.err, fs.ErrNotExist)
}

// corrupt reports whether the file exists and cannot be used.
func (f *configFile) corrupt() bool {
	return f.err != nil && !f.missing()
}

// refusal returns the error for a file that has no sound copy. A missing or empty file is no error.
func (f *configFile) refusal(orEdit string) error {
	if !f.corrupt() || errors.Is(f.err, errEmptyFile) {
		return nil
	}
	return fmt.Errorf("%s is damaged: %w: put a good copy there, take the file away to start without it, or, %s",
		f.path, f.err, orEdit)
}

// setAside keeps a file that cannot be used as NAME.broken, and logs that. source names what replaces it, and orEdit how
// an operator's edit takes effect. It reports whether the file was at fault.
func (f *configFile) setAside(fsys vfs.FS, log *slog.Logger, source, orEdit string) bool {
	// A crash between the two renames of a save leaves the new file under its temporary name. That is no fault.
	if _, err := fsys.Stat(f.path + ".tmp"); err == nil && f.missing() {
		return false
	}
	args := []any{"file", f.path, "cause", f.err, "from", source}
	if !f.missing() {
		kept := f.path + ".broken"
		if err := fsys.Rename(f.path, kept); err != nil {
			kept = err.Error() // the next save replaces the file
		}
		args = append(args, "keptAs", kept, "fix", "check the disk, or, "+orEdit)
	}
	log.Warn("a file of metadata is corrupt, edited or missing, and is written again", args...)
	return true
}

package storage

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/disk/format"
)

// checkLogPath refuses a storePathCommitLog that does not have the log of the store. A start there would take the
// messages for lost, and rebuild the queues of an Apache store from nothing.
func checkLogPath(c *conf.Config, fsys vfs.FS) error {
	dir := c.StorePathCommitLog
	if c.OwnFormat() || hasSegments(fsys, dir) {
		return nil
	}
	_, manifestErr := fsys.Stat(path.Join(c.StorePathRootDir, "rmq", "manifest"))
	queues, _ := fsys.ReadDir(c.StorePathConsumeQueue) // a new store has none

	switch usual := path.Join(c.StorePathRootDir, "commitlog"); {
	case strings.Contains(strings.TrimPrefix(dir, filepath.VolumeName(dir)), ":/"):
		return fmt.Errorf("storePathCommitLog is %s, a list of directories, and a commit log has one here: "+
			"move all its files into one, and name that", dir)
	case hasSegments(fsys, usual):
		return fmt.Errorf("storePathCommitLog is %s, which has no segment, and the log of this store is in %s: "+
			"move its files there, or remove the key; nothing was changed", dir, usual)
	case manifestErr != nil && len(queues) > 0: // the engine checks a store of its own
		return fmt.Errorf("storePathCommitLog is %s, which has no segment, and %s has queues: "+
			"name the directory that has the log, or mount its disk; nothing was changed", dir, c.StorePathConsumeQueue)
	}
	return nil
}

// hasSegments reports whether dir has a file of a log.
func hasSegments(fsys vfs.FS, dir string) bool {
	entries, _ := fsys.ReadDir(dir) // the engine reports a directory that cannot be read
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		_, err := format.ParseFileName(e.Name())
		return err == nil
	})
}

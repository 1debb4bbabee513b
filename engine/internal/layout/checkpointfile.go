package layout

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"path"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/format"
)

// CheckpointFile is the stock <root>/checkpoint (org.apache.rocketmq.store.StoreCheckpoint).
type CheckpointFile struct {
	fs   vfs.FS
	Path string
}

// NewCheckpointFile returns the checkpoint of the store in dir, without any I/O.
func NewCheckpointFile(fsys vfs.FS, dir string) *CheckpointFile {
	return &CheckpointFile{fsys, path.Join(dir, "checkpoint")}
}

// Load reads the page and the checksum of its bytes. It returns zeros if the file is missing, unreadable or too short.
func (c *CheckpointFile) Load() (format.CheckpointPage, uint32, error) {
	b, err := vfs.ReadFile(c.fs, c.Path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrIO) {
		return format.CheckpointPage{}, 0, nil
	}
	if err != nil {
		return format.CheckpointPage{}, 0, err
	}
	p, err := format.ParseCheckpointPage(b)
	if err != nil {
		return format.CheckpointPage{}, 0, nil //nolint:nilerr // no stamp at all is the safe reading
	}
	return p, crc32.ChecksumIEEE(b), nil
}

// Sum returns the checksum that Load will return for the page.
func (c *CheckpointFile) Sum(p format.CheckpointPage) uint32 {
	return crc32.ChecksumIEEE(format.AppendCheckpointPage(nil, p))
}

// Save makes the page durable. Its members are in one sector, so a power cut leaves the old page or
// the new one.
func (c *CheckpointFile) Save(p format.CheckpointPage) error {
	b := format.AppendCheckpointPage(nil, p)
	if err := vfs.WriteSynced(c.fs, c.Path, 0, vfs.FileMode, b); err != nil {
		return err
	}
	return c.fs.SyncDir(path.Dir(c.Path))
}

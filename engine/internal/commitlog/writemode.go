package commitlog

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"rmq/engine/internal/mappedfile"
	"rmq/internal/base/vfs"
)

// WriteMode is the way in which bytes get into a segment.
type WriteMode int

// The write modes.
const (
	WritePwrite WriteMode = iota
	WriteMmap
	WriteMmapWarmed
	WriteDirect
)

// writeWay is a write mode under one flush mode.
type writeWay struct {
	writer mappedfile.WriterFunc
	fill   mappedfile.Fill
}

type writeModeInfo struct {
	name        string
	async, sync writeWay
}

// writeModes has every way to write. A further row is all that another one needs.
var writeModes = []writeModeInfo{
	WritePwrite: {
		name:  "pwrite",
		async: writeWay{mappedfile.Pwrite, mappedfile.FillNone},
		sync:  writeWay{mappedfile.Pwrite, mappedfile.FillDirect},
	},
	WriteMmap: {
		name:  "mmap",
		async: writeWay{mappedfile.Mmap, mappedfile.FillNone},
		sync:  writeWay{mappedfile.MmapSynced, mappedfile.FillDirect},
	},
	WriteMmapWarmed: {
		name:  "mmap-warmed",
		async: writeWay{mappedfile.MmapTouched, mappedfile.FillBuffered},
		sync:  writeWay{mappedfile.MmapTouched, mappedfile.FillBuffered},
	},
	WriteDirect: {
		name:  "direct",
		async: writeWay{mappedfile.Direct, mappedfile.FillNone},
		sync:  writeWay{mappedfile.Direct, mappedfile.FillDirect},
	},
}

func (m WriteMode) String() string {
	return writeModes[m].name
}

// WriteModeNames returns the names in writeModes.
func WriteModeNames() (names []string) {
	for _, m := range writeModes {
		names = append(names, m.name)
	}
	return names
}

// ParseWriteMode accepts the names in writeModes.
func ParseWriteMode(s string) (WriteMode, error) {
	names := WriteModeNames()
	if i := slices.Index(names, s); i >= 0 {
		return WriteMode(i), nil
	}
	last := len(names) - 1
	return 0, fmt.Errorf("unknown write mode %q: use %s or %s", s, strings.Join(names[:last], ", "), names[last])
}

// writeWay returns how segments are prepared and written.
func (o *Options) writeWay() writeWay {
	way := writeModes[o.Write].async
	if o.Flush == SyncFlush {
		way = writeModes[o.Write].sync
	}
	if o.PrepareDisabled {
		way.fill = mappedfile.FillNone
	}
	return way
}

// newWriter returns the writer of a segment. A lack of descriptors or address space is no reason to fail the log.
func (o *Options) newWriter(f vfs.File, size int64) (mappedfile.Writer, error) {
	w, err := o.writeWay().writer(f, size)
	if err != nil {
		o.Logger.Warn("cannot map a segment: it is written by pwrite", "writeMode", o.Write, "err", err)
		return mappedfile.Pwrite(f, size)
	}
	return w, nil
}

// checkDirect rejects WriteDirect on a file system without direct I/O. It tries a file in dir.
func (o *Options) checkDirect(dir string) error {
	if o.Write != WriteDirect {
		return nil
	}
	if err := o.FS.MkdirAll(dir, vfs.DirMode); err != nil {
		return err
	}
	name := path.Join(dir, "direct")
	f, err := o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if err != nil {
		return err
	}
	d, err := f.Direct()
	if err == nil {
		err = d.Close()
	} else {
		err = fmt.Errorf("writeMode is direct, and %s has no direct I/O (%w): use pwrite", o.CommitLogDir, err)
	}
	return errors.Join(err, f.Close(), o.FS.Remove(name))
}

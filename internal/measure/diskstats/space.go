package diskstats

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"sort"

	"rmq/internal/base/host"
)

// Files has the space that each file below a directory takes, as du counts it.
type Files map[string]int64

// FilesIn lists the files below dir. Those that go meanwhile are left out.
func FilesIn(dir string) Files {
	files := Files{}
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error { // it returns no error
		if err == nil {
			if info, err := e.Info(); err == nil {
				files[path] = host.Allocated(info)
			}
		}
		return nil
	})
	return files
}

// Bytes returns the space of all files.
func (f Files) Bytes() (sum int64) {
	for _, n := range f {
		sum += n
	}
	return sum
}

// Since divides the space that files have gained into data and the room that was reserved for more, such as a preallocated segment.
// It reads a part of each file that before lacks.
func (f Files) Since(before Files) (data, reserved int64) {
	for path, space := range f {
		if had, old := before[path]; old {
			data += max(0, space-had)
		} else {
			n := dataBytes(path, space)
			data += n
			reserved += space - n
		}
	}
	return data, reserved
}

const (
	// The hash table at the start of a key index of RocketMQ's format takes its space long before the index is full.
	indexBytes, indexTableBytes = 420_000_040, 20_000_040
	// endingZeros is a run of zeros that is longer than any message, and so lies behind the data.
	endingZeros = 5 << 20
	blockBytes  = 4096
)

// dataBytes returns the part of a file's space that comes before the zeros at its end.
func dataBytes(path string, space int64) int64 {
	f, err := os.Open(path)
	if err != nil {
		return space
	}
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	var start int64
	if info.Size() == indexBytes {
		start = indexTableBytes
	}
	end := min(info.Size(), start+space)

	var block, zeros [blockBytes]byte
	used := func(at int64) int64 {
		n, _ := f.ReadAt(block[:min(blockBytes, end-at)], at) // what cannot be read counts as reserved
		if bytes.Equal(block[:n], zeros[:n]) {
			return 0
		}
		return int64(len(bytes.TrimRight(block[:n], "\x00")))
	}
	blocks := sort.Search(int((end-start+blockBytes-1)/blockBytes), func(i int) bool {
		from := start + int64(i)*blockBytes
		for at := from; at < min(end, from+endingZeros); at += blockBytes {
			if used(at) > 0 {
				return false
			}
		}
		return true
	})
	if blocks == 0 {
		return 0
	}
	last := int64(blocks-1) * blockBytes
	return last + used(start+last)
}

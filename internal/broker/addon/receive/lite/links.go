package lite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"

	"rmq/internal/base/vfs"
)

// link leads from a message to earlier ones of its lite topic. See seek.go for the target of jump.
type link struct {
	prev int64 // offset of the previous message
	jump int64 // offset of a message further back
}

// none is the offset of no message.
const none = -1

const (
	linkBytes  = 16
	linkSuffix = ".links"
	flushLinks = 16 << 10 // links in one write

	defaultLinksPerFile = 4 << 20
)

// errDamaged reports a damaged file of the index. The index is then rebuilt from the log.
var errDamaged = errors.New("the index of lite topics is corrupt")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode writes the link of the message at offset: two distances of 48 bits, and a checksum. The sum covers the lite
// topic and the offset too, so that a link at a wrong place never leads into another lite topic.
//
//	0               6               12         16
//	| offset - prev | offset - jump | checksum |
func (l link) encode(dst []byte, id ID, offset int64) {
	le := binary.LittleEndian
	le.PutUint64(dst, uint64(offset-l.prev))
	le.PutUint64(dst[6:], uint64(offset-l.jump))
	le.PutUint32(dst[12:], linkSum(dst, id, offset))
}

// linkSum returns the checksum of the encoded link b.
func linkSum(b []byte, id ID, offset int64) uint32 {
	seed := binary.LittleEndian.Uint32(id[:]) ^ uint32(offset)
	return crc32.Update(seed, castagnoli, b[:12])
}

// decodeLink reverses link.encode. It returns errDamaged unless b is the link of this message.
func decodeLink(b []byte, id ID, offset int64) (link, error) {
	const distance = 1<<48 - 1
	le := binary.LittleEndian
	l := link{
		prev: offset - int64(le.Uint64(b)&distance),
		jump: offset - int64(le.Uint64(b[6:])&distance),
	}
	backwards := l.prev < offset && l.jump < offset
	if le.Uint32(b[12:]) != linkSum(b, id, offset) || !backwards {
		return link{}, fmt.Errorf("%w: the link of message %d has a wrong checksum", errDamaged, offset)
	}
	return l, nil
}

// links has one link for each offset of the parent queue. A link never changes, so the files only grow at their end.
// One goroutine writes; any may read.
type links struct {
	fs      vfs.FS
	dir     string
	perFile int64 // links in one file
	// uncached drops each file from the page cache when it is opened.
	uncached bool
	readOnly bool

	mu      sync.RWMutex
	files   map[int64]vfs.File // by their first offset
	written int64              // the offset of the first link in pending
	pending []byte             // encoded links that are not in a file yet
}

func newLinks(fs vfs.FS, dir string, perFile, next int64) *links {
	return &links{
		fs:      fs,
		dir:     dir,
		perFile: perFile,
		files:   map[int64]vfs.File{},
		written: next,
	}
}

// add appends the link of a message. Offsets that it skips get no valid link.
func (s *links) add(id ID, offset int64, l link) {
	s.mu.Lock()
	defer s.mu.Unlock()

	end := int(offset-s.written+1) * linkBytes
	s.pending = append(s.pending, make([]byte, end-len(s.pending))...)
	l.encode(s.pending[end-linkBytes:], id, offset)
}

// at reads the link of a message.
func (s *links) at(id ID, offset int64) (link, error) {
	s.mu.RLock()
	i := (offset - s.written) * linkBytes
	if i >= 0 && i < int64(len(s.pending)) {
		defer s.mu.RUnlock()
		return decodeLink(s.pending[i:], id, offset)
	}
	s.mu.RUnlock()

	var b [linkBytes]byte
	f, err := s.file(offset, 0)
	if err == nil {
		_, err = f.ReadAt(b[:], offset%s.perFile*linkBytes)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, os.ErrNotExist) || errors.Is(err, vfs.ErrIO) {
		return link{}, fmt.Errorf("%w: the link of message %d in %s: %w", errDamaged, offset, s.dir, err)
	}
	if err != nil {
		return link{}, err
	}
	return decodeLink(b[:], id, offset)
}

// name returns the path of the file that begins at the offset first.
func (s *links) name(first int64) string {
	return path.Join(s.dir, fmt.Sprintf("%020d%s", first, linkSuffix))
}

// file returns the open file that has the link of offset. flag is 0, or os.O_CREATE to create a missing file.
func (s *links) file(offset int64, flag int) (vfs.File, error) {
	first := offset - offset%s.perFile
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.files == nil {
		return nil, os.ErrClosed
	}
	if f := s.files[first]; f != nil {
		return f, nil
	}

	if !s.readOnly {
		flag |= os.O_RDWR
	}
	f, err := s.fs.OpenFile(s.name(first), flag, vfs.FileMode)
	if err != nil {
		return nil, err
	}
	if s.uncached {
		_ = f.DropCache(0, 0) // at worst the cache answers
	}
	s.files[first] = f
	return f, nil
}

// flush writes the pending links, and continues at the offset next.
func (s *links) flush(next int64) error {
	if len(s.pending) > 0 {
		if err := s.fs.MkdirAll(s.dir, vfs.DirMode); err != nil {
			return err
		}
	}

	offset := s.written
	for rest := s.pending; len(rest) > 0; {
		roomInFile := s.perFile - offset%s.perFile
		n := min(int64(len(rest))/linkBytes, roomInFile)
		f, err := s.file(offset, os.O_CREATE)
		if err != nil {
			return err
		}
		at := offset % s.perFile * linkBytes
		if _, err := f.WriteAt(rest[:n*linkBytes], at); err != nil {
			return err
		}
		rest = rest[n*linkBytes:]
		offset += n
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.written = next
	s.pending = s.pending[:0]
	return nil
}

// sync makes the links from one offset to another durable. The caller has flushed them.
func (s *links) sync(from, to int64) error {
	for first := from - from%s.perFile; first < to; first += s.perFile {
		f, err := s.file(first, 0)
		if errors.Is(err, os.ErrNotExist) {
			continue // none of these messages has a lite topic, or retention has removed them
		}
		if err != nil {
			return err
		}
		if err := f.SyncData(); err != nil {
			return err
		}
	}
	return nil
}

// removeBefore removes the files that have no link from offset on.
func (s *links) removeBefore(offset int64) error {
	entries, err := s.fs.ReadDir(s.dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}

	for _, e := range entries {
		number, isLinks := strings.CutSuffix(e.Name(), linkSuffix)
		first, bad := strconv.ParseInt(number, 10, 64)
		if !isLinks || bad != nil || first+s.perFile > offset {
			continue
		}

		s.mu.Lock()
		f := s.files[first]
		delete(s.files, first)
		s.mu.Unlock()
		if f != nil {
			err = errors.Join(err, f.Close())
		}
		err = errors.Join(err, s.fs.Remove(s.name(first)))
	}
	return err
}

// close closes the files without a flush. From then on, file returns os.ErrClosed.
func (s *links) close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		err = errors.Join(err, f.Close())
	}
	s.files = nil
	return err
}

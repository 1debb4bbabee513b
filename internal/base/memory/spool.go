package memory

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

const spoolBlock = 64 << 10

// File is the storage of a [Spool]. Close removes it.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// ErrNoSpool means that the spool is full, or that there is none.
var ErrNoSpool = errors.New("no room in the spool")

// Spool is a file for the bytes of slow clients. It exists only while it is needed.
// A nil Spool takes nothing. Safe for concurrent use.
type Spool struct {
	create func() (f File, room int64, err error)
	used   atomic.Int64 // blocks
	failed atomic.Pointer[error]

	mu     sync.Mutex
	file   File
	closed bool
	most   int32 // blocks
	end    int32
	free   []int32
}

// NewSpool returns a spool whose file comes from create, with the bytes that it may take.
func NewSpool(create func() (f File, room int64, err error)) *Spool { return &Spool{create: create} }

// Used returns the bytes in use.
func (s *Spool) Used() int64 {
	if s == nil {
		return 0
	}
	return s.used.Load() * spoolBlock
}

// Failure returns why bytes were last not taken, if that has happened since the last call.
func (s *Spool) Failure() error {
	if err := s.failed.Swap(nil); err != nil {
		return *err
	}
	return nil
}

// take returns the file and a block of it.
func (s *Spool) take() (f File, block int32, err error) {
	if s == nil {
		return nil, 0, ErrNoSpool
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, 0, ErrNoSpool
	}
	if s.file == nil {
		f, room, err := s.create()
		if err != nil {
			return nil, 0, err
		}
		s.file = f
		s.most = int32(room / spoolBlock)
	}
	switch last := len(s.free) - 1; {
	case last >= 0:
		block = s.free[last]
		s.free = s.free[:last]
	case s.end < s.most:
		block = s.end
		s.end++
	default:
		return nil, 0, ErrNoSpool
	}
	s.used.Add(1)
	return s.file, block, nil
}

// Trim gives the disk its space back if nothing is in use.
func (s *Spool) Trim() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trim()
}

func (s *Spool) trim() error {
	if s.file == nil || s.used.Load() > 0 {
		return nil
	}
	err := s.file.Close()
	s.file = nil
	s.free = nil
	s.end = 0
	return err
}

// Close ends the spool. Its file goes with the last spill.
func (s *Spool) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.trim()
}

// Spill is a run of bytes in a spool. One goroutine uses it at a time.
type Spill struct {
	spool  *Spool
	file   File
	blocks []int32
	size   int64
}

// Spill returns an empty spill.
func (s *Spool) Spill() *Spill { return &Spill{spool: s} }

// Len returns the number of bytes.
func (s *Spill) Len() int64 { return s.size }

// place returns where the byte at offset is in the file, and how many of n fit into its block.
func (s *Spill) place(offset int64, n int) (at int64, fit int) {
	within := offset % spoolBlock
	return int64(s.blocks[offset/spoolBlock])*spoolBlock + within, min(n, int(spoolBlock-within))
}

// Append appends all of p, or nothing.
func (s *Spill) Append(p []byte) error {
	err := s.write(p)
	if err != nil && s.spool != nil {
		s.spool.failed.Store(new(err))
	}
	return err
}

func (s *Spill) write(p []byte) error {
	size := s.size
	for len(p) > 0 {
		if size == int64(len(s.blocks))*spoolBlock {
			f, block, err := s.spool.take()
			if err != nil {
				return err
			}
			s.file = f
			s.blocks = append(s.blocks, block)
		}
		at, n := s.place(size, len(p))
		if _, err := s.file.WriteAt(p[:n], at); err != nil {
			return err
		}
		size += int64(n)
		p = p[n:]
	}
	s.size = size
	return nil
}

// ReadAt implements io.ReaderAt.
func (s *Spill) ReadAt(p []byte, offset int64) (done int, err error) {
	for done < len(p) {
		if offset >= s.size {
			return done, io.EOF
		}
		at, n := s.place(offset, int(min(int64(len(p)-done), s.size-offset)))
		if _, err := s.file.ReadAt(p[done:done+n], at); err != nil {
			return done, err
		}
		done += n
		offset += int64(n)
	}
	return done, nil
}

// Release frees the blocks.
func (s *Spill) Release() {
	if len(s.blocks) == 0 {
		return
	}
	spool := s.spool
	spool.mu.Lock()
	defer spool.mu.Unlock()
	spool.free = append(spool.free, s.blocks...)
	spool.used.Add(-int64(len(s.blocks)))
	*s = Spill{spool: spool}
	if spool.closed {
		_ = spool.trim() // nothing in it is needed
	}
}

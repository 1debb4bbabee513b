//go:build linux

package drive

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"syscall"
)

// sectorBytes is the unit that a drive writes whole or not at all.
const sectorBytes = 512

// superblock is the number of sectors at the beginning that a cut never tears. ext4 has two sectors there that it
// replaces in place, and does not mount when one of them is older than the other.
const superblock = 8

// image is the contents of a drive. Before a sector is written for the first time after a flush, its old contents are
// saved to a second file, so that a cut can bring them back. Both files are sparse. Safe for concurrent use.
type image struct {
	mu    sync.RWMutex
	now   *os.File
	old   *os.File // contents at the last flush of the sectors in cache, at the same offsets; a hole is zeros
	size  int64
	cache sectors // written since the last flush
	used  sectors // written at any time; the others are holes
	rng   *rand.Rand
	saved bool // old has contents
	cuts  int  // a handle opened before the last cut gets errors

	failing bool  // the power fails at the next flush
	failed  *Loss // it has done so
}

func newImage(now, old *os.File, size int64, seed uint64) (*image, error) {
	if size <= 0 || size%sectorBytes != 0 {
		return nil, fmt.Errorf("a drive of %d bytes: the size must be a multiple of %d", size, sectorBytes)
	}
	words := (size/sectorBytes + 63) / 64
	m := &image{
		now:   now,
		old:   old,
		size:  size,
		cache: make(sectors, words),
		used:  make(sectors, words),
		rng:   rand.New(rand.NewPCG(seed, 0)),
	}
	return m, errors.Join(now.Truncate(size), old.Truncate(size))
}

// errCut is the error of all calls after a cut.
const errCut = syscall.EIO

// handle opens the image. The handle works until the next cut.
func (m *image) handle() *handle {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return &handle{m: m, cuts: m.cuts}
}

type handle struct {
	m    *image
	cuts int
}

func (h *handle) read(b []byte, off int64) (int, error) {
	m := h.m
	m.mu.RLock()
	defer m.mu.RUnlock()
	if h.cuts != m.cuts {
		return 0, errCut
	}
	if off >= m.size {
		return 0, nil
	}
	n := min(int64(len(b)), m.size-off)
	return m.now.ReadAt(b[:n], off)
}

func (h *handle) write(b []byte, off int64) error {
	m := h.m
	m.mu.Lock()
	defer m.mu.Unlock()
	end := off + int64(len(b))
	if h.cuts != m.cuts {
		return errCut
	}
	if off%sectorBytes != 0 || end%sectorBytes != 0 || end > m.size {
		return syscall.EINVAL // the loop device writes whole sectors
	}

	// Save the old contents first. A sector that was never written needs no copy: its hole in old reads as zeros.
	first, last := off/sectorBytes, end/sectorBytes
	unsaved := func(i int64) bool { return m.used.has(i) && !m.cache.has(i) }
	err := runs(first, last, unsaved, func(from, to int64) error {
		m.saved = true
		return copySectors(m.old, m.now, from, to)
	})
	if err != nil {
		return err
	}

	for i := first; i < last; i++ {
		m.cache.add(i)
		m.used.add(i)
	}
	_, err = m.now.WriteAt(b, off)
	return err
}

// flush empties the cache: earlier writes can no longer be lost.
func (h *handle) flush() error {
	m := h.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if h.cuts != m.cuts {
		return errCut
	}
	if m.failing {
		return errors.Join(m.take(), errCut)
	}
	return m.emptyCache()
}

func (m *image) emptyCache() error {
	clear(m.cache)
	if !m.saved {
		return nil
	}
	m.saved = false
	return errors.Join(m.old.Truncate(0), m.old.Truncate(m.size))
}

// failAtFlush makes the power fail at the next flush, unless cut comes first.
func (m *image) failAtFlush() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failing = true
}

// cut takes the power, unless a flush has done so since failAtFlush.
func (m *image) cut() (Loss, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var err error
	if m.failed == nil {
		err = m.take()
	}
	l := *m.failed
	m.failing = false
	m.failed = nil
	return l, err
}

// take takes the power. Drives reorder what is in their cache, so any part of it may survive, in sectors of 512 bytes
// or 4 KiB. One cut in four keeps nothing. Called with mu held.
func (m *image) take() error {
	m.cuts++
	unit := []int64{1, 8}[m.rng.IntN(2)]
	share := float64(m.rng.IntN(4)) / 4 // of the cache that survives
	l := &Loss{}
	m.failed = l
	last := m.size / sectorBytes
	err := runs(0, last, m.cache.has, func(from, to int64) error {
		l.Cached += (to - from) * sectorBytes
		for from < to {
			next := min(to, (from/unit+1)*unit)
			if from < superblock {
				next = min(to, superblock)
			}
			if m.rng.Float64() >= share {
				l.Lost += (next - from) * sectorBytes
				if err := copySectors(m.now, m.old, from, next); err != nil {
					return err
				}
			}
			from = next
		}
		return nil
	})
	return errors.Join(err, m.emptyCache())
}

// runs calls f for every run of sectors between first and last that are wanted.
func runs(first, last int64, wanted func(int64) bool, f func(from, to int64) error) error {
	for from := first; from < last; from++ {
		if !wanted(from) {
			continue
		}
		to := from + 1
		for to < last && wanted(to) {
			to++
		}
		if err := f(from, to); err != nil {
			return err
		}
		from = to
	}
	return nil
}

// copySectors copies sectors to the same place in another file.
func copySectors(to, from *os.File, first, last int64) error {
	const most = 256 // sectors at once
	for i := first; i < last; i += most {
		b := make([]byte, (min(last, i+most)-i)*sectorBytes)
		if _, err := from.ReadAt(b, i*sectorBytes); err != nil {
			return err
		}
		if _, err := to.WriteAt(b, i*sectorBytes); err != nil {
			return err
		}
	}
	return nil
}

// sectors is a set of sectors, one bit each.
type sectors []uint64

func (s sectors) has(i int64) bool { return s[i>>6]>>(i&63)&1 == 1 }
func (s sectors) add(i int64)      { s[i>>6] |= 1 << (i & 63) }

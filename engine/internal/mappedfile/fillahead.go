package mappedfile

import (
	"errors"
	"sync"

	"rmq/internal/base/vfs"
)

// aheadBytes is the most that one call of FillAhead writes.
const aheadBytes = 1 << 20

// aheadZeros are only read.
var aheadZeros = sync.OnceValue(func() []byte { return vfs.AlignedBuffer(aheadBytes) })

// FillAhead is [FillDirect] for a file that is in use. It writes up to n zeros after end, unless half as many are there already.
// end must be the end of all data in the queue, and nothing may write meanwhile. It returns the end at which to call it again.
//
// The zeros only make syncs faster. After a failure the rest of the file gets none.
func (a *Allocator) FillAhead(end, n int64) (again int64) {
	m := a.q.Acquire(end)
	if m == nil {
		return end + n
	}
	defer m.Release()

	n = min(alignUp(n, pageBytes), aheadBytes)
	// The next page may have the padding of the last write.
	gap := pageBytes + m.readAhead()
	first := alignUp(end-m.start, pageBytes) + gap
	from := max(first, m.filled)
	to := min(from+n, m.size-m.size%pageBytes)
	if from >= to {
		return m.End()
	}
	if from-first <= n/2 {
		if err := m.fill(from, to); err != nil {
			a.o.Logger.Warn("cannot write zeros ahead of the log: syncs of this segment take longer", "path", m.path, "err", err)
			return m.End()
		}
		a.filled.Add(to - from)
		m.filled = to
	}
	return m.start + m.filled - gap - n/2
}

// readAhead returns how far beyond its last write the Writer keeps pages in the cache, from which direct I/O would evict them.
func (m *MappedFile) readAhead() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.w.(*mapWriter); ok {
		return 2 * populateBytes
	}
	return 0
}

// fill writes zeros over [from, to) of the file, past the page cache if it can.
func (m *MappedFile) fill(from, to int64) error {
	if d, err := m.f.Direct(); err == nil {
		return errors.Join(d.WritePages(aheadZeros()[:to-from], from, false), d.Close())
	}
	// A larger write would leave a large folio, which every sync would then write whole.
	for ; from < to; from += pageBytes {
		if _, err := m.f.WriteAt(aheadZeros()[:pageBytes], from); err != nil {
			return err
		}
	}
	return nil
}

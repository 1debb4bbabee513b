package mappedfile

import "errors"

// A queue has at most maxSpares spares, of spareBytes in all. A larger file lasts long enough by itself.
const (
	maxSpares  = 3
	spareBytes = 256 << 20
)

// spare is a file that is reserved and synced ahead of its turn, on a goroutine of its own.
//
// Making a file takes several trips to the disk, and each waits for the write-back of the log. A fast log fills a small file in
// less time. Spares wait outside the queue, because Apache's recovery looks for the end of the log only in the last three files.
type spare struct {
	start int64
	done  chan struct{}
	draft draft
	err   error
}

// orderSpares begins to make those of the files after start that are missing.
func (a *Allocator) orderSpares(start int64) {
	size := a.q.o.FileBytes
	for n := int64(len(a.spares)); n < min(maxSpares, spareBytes/size); n++ {
		s := &spare{start: start + (n+1)*size, done: make(chan struct{})}
		a.spares = append(a.spares, s)
		go func() {
			defer close(s.done)
			s.draft, s.err = a.newDraft(s.start, func(d draft) error { return d.Allocate(0, size) })
		}()
	}
}

// takeSpare returns the spare that begins at start. Without one it removes all others, since the log has moved or the disk is
// failing, and the caller's own attempt finds the cause.
func (a *Allocator) takeSpare(start int64) (_ draft, ok bool) {
	if len(a.spares) > 0 {
		s := a.spares[0]
		<-s.done
		if s.start == start && s.err == nil {
			a.spares = a.spares[1:]
			return s.draft, true
		}
	}
	a.dropSpares()
	return draft{}, false
}

func (a *Allocator) dropSpares() {
	var err error
	for _, s := range a.spares {
		if <-s.done; s.err == nil {
			err = errors.Join(err, a.discard(s.draft))
		}
	}
	a.spares = nil
	if err != nil {
		a.o.Logger.Warn("cannot remove spare segments: the next start does", "dir", a.q.o.Making, "err", err)
	}
}

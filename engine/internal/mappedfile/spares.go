package mappedfile

import (
	"context"
	"errors"

	"rmq/internal/base/run"
)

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
	maker *run.Group
	draft draft // once maker has ended without an error
}

// orderSpares begins to make those of the files after start that are missing.
func (a *Allocator) orderSpares(start int64) {
	a.sparing.Lock()
	defer a.sparing.Unlock()
	size := a.q.o.FileBytes
	for n := int64(len(a.spares)); n < min(maxSpares, spareBytes/size) && a.room >= size; n++ {
		a.room -= size
		s := &spare{start: start + (n+1)*size, maker: run.New(context.Background(), "segments")}
		a.spares = append(a.spares, s)
		s.maker.Go("spare", func(context.Context) (err error) {
			s.draft, err = a.newDraft(s.start, func(d draft) error { return d.Allocate(0, size) })
			return err
		})
	}
}

// takeSpare returns the spare that begins at start. Without one it removes all others, since the log has moved or the disk is
// failing, and the caller's own attempt finds the cause.
func (a *Allocator) takeSpare(start int64) (_ draft, ok bool) {
	a.sparing.Lock()
	defer a.sparing.Unlock()
	if len(a.spares) > 0 {
		s := a.spares[0]
		if s.maker.Wait() == nil && s.start == start {
			a.spares = a.spares[1:]
			return s.draft, true
		}
	}
	a.dropSparesFrom(0)
	return draft{}, false
}

// FitSpares sets the bytes that further spares may take. If they are negative, it deletes spares to make up for them, and
// reports whether there were any.
func (a *Allocator) FitSpares(room int64) bool {
	a.sparing.Lock()
	defer a.sparing.Unlock()
	have := len(a.spares)
	keep := have
	for a.room = room; a.room < 0 && keep > 0; keep-- {
		a.room += a.q.o.FileBytes
	}
	a.dropSparesFrom(keep)
	return keep < have
}

// dropSparesFrom deletes all but the first n spares. Called with sparing held.
func (a *Allocator) dropSparesFrom(n int) {
	var err error
	for _, s := range a.spares[n:] {
		if s.maker.Wait() == nil {
			err = errors.Join(err, a.discard(s.draft))
		}
	}
	a.spares = a.spares[:n]
	if err != nil {
		a.o.Logger.Warn("cannot remove spare segments: the next start does", "dir", a.q.o.Making, "err", err)
	}
}

package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"rmq/internal/lab/ledger"
	"rmq/internal/lab/repeat"
	"rmq/internal/measure/results"
)

const (
	// costlyQueues is the number of queues above which a node stays for the next round.
	// Replicas need so many each, since they take CPU from the others while they wait.
	costlyQueues = 4096
	// keptMemory is the bytes that must be available for that.
	keptMemory = 2 << 30
)

// life is a target that takes several parts of one cell, and is read back once, after the last. The messages of all parts
// have one run id, and each part continues the numbers of the one before.
type life struct {
	side    *side // of the last part
	dir     string
	runID   uint64
	session Session                  // nil until a part has opened one that can take another
	events  atomic.Pointer[eventLog] // of the last part

	books ledger.Books
	parts []lifePart
	taken results.Taken

	written, largest int64 // bytes of log: of all parts, and the most of one
	unanswered       bool  // a message may still be stored, behind those of another part
	failed           bool  // the books lack a part
}

type lifePart struct {
	first int64 // the number of its first message
	lane  func(seq int64) int
	saved *job // nil if the part has no result of its own
}

// reusable reports whether a load leaves nothing but numbered messages behind, and does not time the start of its target.
func (w *Workload) reusable() bool {
	c := w.Cell
	o := w.outline()
	plain := c.Stores() && c.Consumers == 0 && c.NeighbourPerS() == 0 && !c.SearchesRate() && !o.Uneven()
	ends := w.Kill || c.Fault() != "" || Steady(c) || c.Extra[results.FactorTier] != ""
	return plain && !ends && !w.EveryTopic && !Lite(c) && (!o.Sized() || o.MinSize >= ledger.LeastBytes)
}

// sent returns the number of the first message of the next part. l may be nil.
func (l *life) sent() int64 {
	if l == nil {
		return 0
	}
	return l.books.Sent
}

// add takes the books of a part, after which the log has so many bytes.
func (l *life) add(p *partRun, written int64) {
	books := p.books()
	l.parts = append(l.parts, lifePart{first: l.books.Sent, lane: books.Lane})
	l.books.Sent = ledger.Align(books.Sent)
	l.books.Acked.Union(&books.Acked)
	l.largest = max(l.largest, written-l.written)
	l.written = written
	l.taken.Add(p.taken(), 1)
	_, sent, _ := p.published()
	l.unanswered = p.stored() < sent
}

// takesMore reports whether another part may follow. A life has the disk space of one part.
func (l *life) takesMore() bool {
	most := l.side.w.MaxBytes
	return l.session != nil && !l.failed && !l.unanswered && (most == 0 || l.written+3*l.largest <= most)
}

// audit reads everything back. Each saved result gets the outcome of its messages, and of the unsaved parts after it.
func (l *life) audit(ctx context.Context) (audited []*job, _ error) {
	l.books.Lane = func(seq int64) int {
		next := sort.Search(len(l.parts), func(i int) bool { return l.parts[i].first > seq })
		return l.parts[next-1].lane(seq)
	}
	can := AbilitiesOf(l.session)
	began := time.Now()
	a := ledger.NewAuditor(l.runID, &l.books)
	if err := l.session.Verify(ctx, a); err != nil {
		return nil, err
	}

	var before []int64
	for _, p := range l.parts {
		if p.saved != nil {
			audited = append(audited, p.saved)
			before = append(before, p.first)
		}
	}
	outcomes := ledger.Outcomes(a, before[min(1, len(before)):])
	last := outcomes[len(outcomes)-1]
	if can.Reorders {
		last.Reordered = 0
	}
	if len(audited) == 0 && !last.OK() {
		return nil, fmt.Errorf("not every message could be read back as it was sent: %s", last.Said())
	}
	space := spaceOf(&l.side.w, can.StoreDir, nil, l.taken)
	for i, j := range audited {
		r := j.out.Result
		if r.Bill != nil {
			r.Bill.Space = space
		}
		r.Verify = outcomes[i]
		r.Verify.TookS = time.Since(began).Seconds()
		start := began.Sub(r.Started).Seconds()
		r.Phases = append(r.Phases, results.Phase{Name: results.PhaseVerify, StartS: start, EndS: start + r.Verify.TookS})
	}
	return audited, nil
}

// lifeOf returns the life for the next part of a side; nil if its load needs a target of its own.
func (r *matrixRun) lifeOf(ctx context.Context, s *side) (*life, error) {
	if !s.w.reusable() || r.p.Elsewhere != nil {
		return nil, nil
	}
	id := s.rep.Cell.ID()
	err := r.endLives(ctx, func(l *life) bool { return l == r.lives[id] && !l.takesMore() })
	if r.lives[id] == nil {
		r.lives[id] = &life{}
	}
	r.lives[id].side = s
	return r.lives[id], err
}

func everyLife(*life) bool { return true }

// endCheapLives keeps only the targets that would take long to set up again, as far as there is room for them.
func (r *matrixRun) endCheapLives(ctx context.Context) error {
	var nodes int
	var bytes int64
	memory := MemoryAvailable()
	return r.endLives(ctx, func(l *life) bool {
		w := &l.side.w
		costly := w.Cell.Topics*w.Cell.Queues > costlyQueues*w.Cell.Mode().Nodes && r.p.inTurns() && !r.p.measuresAlone()
		if !costly || !l.takesMore() || memory != nil && *memory < keptMemory {
			return true
		}
		nodes += w.Nodes()
		bytes += l.written * int64(w.Nodes())
		free, frac := freeSpace(l.dir)
		return nodes > maxNodes || frac != nil && float64(bytes) > sharedRoom(free, *frac)
	})
}

// endLives reads some targets back, stores the outcomes and removes the targets.
func (r *matrixRun) endLives(ctx context.Context, ends func(*life) bool) error {
	var ending []*life
	for _, id := range slices.Sorted(maps.Keys(r.lives)) {
		if l := r.lives[id]; ends(l) {
			delete(r.lives, id)
			if l.session != nil {
				ending = append(ending, l)
			}
		}
	}
	errs := make([]error, len(ending))
	_ = repeat.Each(ctx, "bench/audit", len(ending), len(ending), func(ctx context.Context, i int) error {
		errs[i] = r.endLife(ctx, ending[i])
		return nil
	}) // an error must not cancel the other audits
	return errors.Join(errs...)
}

func (r *matrixRun) endLife(ctx context.Context, l *life) (err error) {
	rep := l.side.rep
	report := r.progress(rep)
	var audited []*job
	if !l.failed && ctx.Err() == nil {
		report(Progress{Phase: results.PhaseVerify})
		if audited, err = l.audit(ctx); err != nil {
			err = fmt.Errorf("cell %s, round %d: verify: %w", rep.Cell.ID(), rep.Block+1, err)
		}
	}
	for _, j := range audited {
		r.judge(rep.Cell, j.out.Result)
		err = errors.Join(err, r.store.WriteResult(j.rep))
	}
	report(Progress{Phase: phaseCleanUp})
	return errors.Join(err, l.session.Close(), removeStore(l.dir), context.Cause(ctx))
}

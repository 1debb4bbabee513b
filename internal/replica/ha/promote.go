package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/vfs"
	"rmq/internal/replica/control"
	"rmq/internal/replica/ha/internal/role"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// LossError refuses a promotion that may lose acked messages.
type LossError struct {
	Report  control.PromoteReport
	stopped bool // the master's last frame announced an orderly stop
}

func (e *LossError) Error() string {
	r := e.Report
	if r.AgeMS < 0 {
		return fmt.Sprintf("this node ends at %d and has not heard of a master since its start: what it lacks cannot be told; "+
			"accept the loss, or promote another",
			r.End)
	}

	known := fmt.Sprintf("this node ends at %d, where the master's log ended %d ms ago", r.End, r.AgeMS)
	if r.LastSeen > r.End {
		known = fmt.Sprintf("this node ends at %d, %d bytes before the end that the master's log had %d ms ago",
			r.End, r.LastSeen-r.End, r.AgeMS)
	}

	switch {
	case e.stopped && r.LastSeen <= r.End:
		return known + " when it was stopped in order: " +
			"nothing is lost if it has not been started since, which cannot be told from here; " +
			"if you know that, accept the loss; else start it, or promote another"
	case r.MayLose < 0:
		return known + "; it may have acked messages since: accept the loss, or promote another"
	}
	return known + ": so much may be lost; accept the loss, or promote another"
}

// Order is an operator's command to lead.
type Order struct {
	AcceptLoss bool
	// AcceptIncomplete also accepts a slave that has not had the whole log since it was empty, or whose newest records are corrupt.
	AcceptIncomplete bool
	// Replaces is the result of [Service.NewestEpoch] when the command began.
	Replaces int64

	declined bool // the successor of this node has declined to lead
}

// ErrSaving is the result of a promotion that is committed, while the disk has not saved that yet. The node leads once it has.
var ErrSaving = errors.New("the promotion is committed, and this node leads once its disk has saved that")

// NewestEpoch returns the newest epoch that this node has seen. It does not wait for the disk.
func (s *Service) NewestEpoch() int64 {
	return s.heard.Load()
}

// Promote implements [control.Promoter]. It is [Service.Obey] for a slave that has been complete.
func (s *Service) Promote(ctx context.Context, acceptLoss bool) (control.PromoteReport, error) {
	return s.Obey(ctx, Order{AcceptLoss: acceptLoss, Replaces: s.NewestEpoch()})
}

// Obey makes this node lead in a new epoch, unless a master responds ([witness.RunningMaster]). It returns when ctx ends, and the
// promotion then never happens, unless the error is [ErrSaving].
//
// Nothing keeps a master that is cut off from taking writes until it learns the new epoch, which this node announces as soon as
// it can. [Service.Transfer] has no such risk.
func (s *Service) Obey(ctx context.Context, o Order) (control.PromoteReport, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	p := &promotion{s: s, ctx: ctx, Order: o}
	p.AcceptLoss = o.AcceptLoss || o.AcceptIncomplete
	done := make(chan error, 1)
	// In the background, because the disk may hang.
	started := s.group.TryGo("promotion", func(context.Context) error {
		done <- p.run()
		return nil
	})
	if !started {
		return control.PromoteReport{}, role.ErrClosed
	}
	select {
	case err := <-done:
		if ctx.Err() == nil || err == nil || p.committed() {
			return p.report, err
		}
	case <-ctx.Done():
	}
	if p.outcome.CompareAndSwap(nil, &control.PromoteReport{}) {
		return control.PromoteReport{}, fmt.Errorf("not promoted in time: check the disk of this node: %w", context.Cause(ctx))
	}
	return *p.outcome.Load(), ErrSaving
}

// promotion is a call of Obey.
type promotion struct {
	Order
	s      *Service
	ctx    context.Context //nolint:containedctx // it lives as long as the call
	report control.PromoteReport
	// outcome is set once: by the commit, or by the caller who gives up.
	outcome atomic.Pointer[control.PromoteReport]
}

func (p *promotion) committed() bool {
	r := p.outcome.Load()
	return r != nil && r.Epoch != 0
}

func (p *promotion) run() error {
	s := p.s
	// A master may be saving that it has stepped down. The machine would then promote it without a look at its successor.
	err := role.ErrLeads
	if !s.state().Leads() {
		if err := p.prepare(); err != nil {
			return err
		}
		err = s.stepWith(&occasion{promotion: p}, role.Promote{Replaces: p.Replaces, Incomplete: p.AcceptIncomplete})
	}
	switch {
	case errors.Is(err, role.ErrLeads):
		return fmt.Errorf("%s leads already, in epoch %d", s.o.ID, s.epochs.Load().Last())
	case errors.Is(err, role.ErrIncomplete):
		return p.incomplete()
	case err != nil && p.committed():
		return fmt.Errorf("the outcome is unknown: this node does not lead, but may after a restart: %w", err)
	case err != nil:
		return err
	}
	r := &p.report
	s.o.Logger.Warn("promoted to master: make sure that the old master is stopped",
		"epoch", r.Epoch, "end", r.End, "lastSeen", r.LastSeen, "ageMillis", r.AgeMS, "mayLose", r.MayLose)
	return nil
}

// prepare does the disk work that needs no lock, and then looks for a master that runs.
func (p *promotion) prepare() error {
	s := p.s
	if err := s.Flush(p.ctx); err != nil {
		return err
	}
	// A log that is idle does not show a disk that hangs or is full.
	disk := s.o.Engine.FS
	probe := recordPath(s.o.Engine.Dir) + ".probe"
	if err := vfs.WriteSynced(disk, probe, os.O_TRUNC, vfs.FileMode, []byte("\n")); err != nil {
		return fmt.Errorf("not promoted: %w", err)
	}
	_ = disk.Remove(probe) // the next promotion replaces it

	s.judgeDisk()
	if s.state().Rules {
		s.witnesses.pollOnce(p.ctx) // the operator may have just stopped the master
	}
	if err := p.runningRival(); err != nil {
		return err
	}
	if st := s.state(); st.Rules && st.Follows() {
		return s.objection()
	}
	return nil
}

// contactWait is the time in which a master must show that it runs. One that is frozen keeps its connections open.
const contactWait = 500 * time.Millisecond

// runningRival returns an error if a node of this log responds that is the master and could switch over, or is about to lead.
func (p *promotion) runningRival() error {
	s := p.s
	s.mu.Lock()
	before := s.lastSeen
	group := s.rec.Group
	stock := s.mStock
	successor := s.rec.Successor
	s.mu.Unlock()
	if stock {
		return nil // Apache's master cannot switch over
	}

	ctx, cancel := context.WithTimeout(p.ctx, contactWait)
	defer cancel()
	masters := s.candidates()
	all, silent := s.lookout.greetAll(ctx, slices.Concat(masters, s.lookout.others()))
	successorRuns := slices.ContainsFunc(masters, func(addr string) bool { return slices.Contains(silent, addr) })
	for _, g := range all {
		replaced := era(g.Epochs.Last()) < era(p.Replaces)
		if g.leads() && !g.Stalled && !replaced && (g.Group == group || group == 0) {
			return witness.RunningMaster(g.Client)
		}
		successorRuns = successorRuns || g.ID == successor && g.Group == group && !g.Stalled
	}
	// The release may be on its way, and cannot be recalled: both nodes would lead, and neither would yield.
	if successor != "" && successorRuns && !p.declined && !s.state().Rules {
		return fmt.Errorf("not promoted: %s has stepped down for %s, which runs and is about to lead: "+
			"wait for that, or stop it first", s.o.ID, successor)
	}

	// A slow link or a busy master may delay the response, but not the new messages too.
	s.mu.Lock()
	defer s.mu.Unlock()
	responded := slices.ContainsFunc(all, func(g sighting) bool { return g.Client == s.mClient })
	if !responded && ctx.Err() != nil && s.lastSeen.end > before.end && time.Since(s.lastSeen.at) < contactWait/2 {
		return witness.RunningMaster(s.mClient)
	}
	return nil
}

// incomplete returns the rejection of a slave that is being filled.
func (p *promotion) incomplete() error {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	lacks := "has never reached its master"
	if end := max(s.rec.CompleteAt, s.lastSeen.end); end > s.Written() {
		lacks = fmt.Sprintf("lacks at least %d of the %d bytes of its master's log", end-s.Written(), end-s.Min())
	}
	return fmt.Errorf("not promoted: this slave is still being filled, and %s, which would be truncated to match: "+
		"start the master or promote another slave; to give those messages up, use --accept-incomplete", lacks)
}

// check performs [role.CheckLoss], and leaves a log that ends with a whole record. The caller holds applying.
func (p *promotion) check() error {
	s := p.s
	ctx := p.ctx
	// Readers see the log to its end once this node leads, and what its master acked survives a power cut of this node.
	if err := cmp.Or(s.Flush(ctx), ctx.Err()); err != nil {
		return err
	}

	if s.o.CheckPromotion != nil && s.Role() == replication.Follower {
		if err := s.o.CheckPromotion(); err != nil {
			return err
		}
	}

	// A stream can end inside a record, which nobody was told is stored. Nothing else is ever truncated here.
	end, endErr := s.WholeEnd(ctx)
	if errors.Is(endErr, engine.ErrRepairing) && p.AcceptIncomplete {
		if endErr = s.AcceptLoss(ctx); endErr == nil {
			end, endErr = s.WholeEnd(ctx)
		}
	}

	stopped := p.describe()
	switch {
	case errors.Is(endErr, engine.ErrRepairing):
		p.report.MayLose = -1
		return fmt.Errorf("not promoted: this node's log is corrupt at %d, and the master that may have an intact copy does not respond: "+
			"start the master or promote another slave; to give those messages up, use --accept-incomplete: %w", end, endErr)
	case p.report.MayLose != 0 && !p.AcceptLoss:
		return &LossError{p.report, stopped}
	case endErr != nil || end >= s.Written():
		return endErr
	}
	p.report.End = end
	return s.Retract(ctx, end)
}

// describe sets the report, and returns whether the master has stopped in order.
//
// The last frame from the master proves nothing if the master may have gone on since, with another slave or alone.
// That is ruled out only for a master that has stopped and has left the lead to this node.
func (p *promotion) describe() (stopped bool) {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := s.lastSeen
	r := &p.report
	*r = control.PromoteReport{Epoch: s.rec.next(s.o.ID, true), End: s.Written(), LastSeen: seen.end, AgeMS: -1, MayLose: -1}
	if !seen.at.IsZero() {
		r.AgeMS = time.Since(seen.at).Milliseconds()
	}
	// The master has stopped and promised this slave not to lead again until then, so nothing was acknowledged after
	// seen.end.
	if time.Now().Before(seen.lease) {
		r.MayLose = max(0, seen.end-r.End)
	}
	return seen.bye
}

// confirm performs [role.Confirm].
func (p *promotion) confirm(save role.SaveLead) error {
	next := record{Heard: save.Heard}
	p.report.Epoch = next.next(p.s.o.ID, save.Replaces)
	// After a pause of the process the timer of the context may not have run yet.
	deadline, limited := p.ctx.Deadline()
	if limited && !time.Now().Before(deadline) {
		<-p.ctx.Done()
	}
	if p.ctx.Err() != nil || !p.outcome.CompareAndSwap(nil, new(p.report)) {
		return p.ctx.Err() // the caller gives up only after its end
	}
	return nil
}

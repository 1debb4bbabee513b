package ha

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/engine"
	"rmq/replication"
	"rmq/replication/ha/internal/role"
)

// LossError refuses a promotion that may lose acked messages.
type LossError struct {
	Report  replication.PromoteReport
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

// report describes the promotion that is possible now. Called with mu held.
//
// The last frame from the master proves nothing if the master may have gone on since, with another slave or alone.
// That is ruled out only for a master that has stopped and has left the lead to this node.
func (s *Service) report() replication.PromoteReport {
	end := s.Written()
	r := replication.PromoteReport{
		Epoch:    s.rec.next(s.o.ID, true),
		End:      end,
		LastSeen: s.lastSeen.end,
		AgeMS:    -1,
		MayLose:  -1,
	}
	seen := s.lastSeen
	if seen.at.IsZero() {
		return r
	}
	r.AgeMS = time.Since(seen.at).Milliseconds()
	// The master has stopped and promised this slave not to lead again until then, so nothing was acknowledged after
	// seen.end.
	if time.Now().Before(seen.lease) {
		r.MayLose = max(0, seen.end-end)
	}
	return r
}

// promoteFlush bounds a promotion's wait for the disk, so that a disk that hangs does not prevent it.
const promoteFlush = time.Second

// Promote implements [replication.Promoter]. Nothing keeps the old master from taking writes until it
// learns the new epoch, which this node announces as soon as the old master can be reached. [Service.Transfer] has no such risk.
func (s *Service) Promote(ctx context.Context, acceptLoss bool) (r replication.PromoteReport, err error) {
	if st := s.state(); st.Rules && st.Follows() {
		s.pollOnce(ctx) // the operator may have just stopped the master
	}
	p := &promotion{ctx: ctx, acceptLoss: acceptLoss}
	err = s.stepWith(&occasion{promotion: p}, role.Promote{Objection: s.objection()})
	r = p.report
	switch {
	case errors.Is(err, role.ErrLeads):
		return r, fmt.Errorf("%s leads already, in epoch %d", s.o.ID, s.epochs.Load().Last())
	case err != nil:
		return r, err
	}
	r.Epoch = s.epochs.Load().Last()
	s.o.Logger.Warn("promoted to master: make sure that the old master is stopped",
		"epoch", r.Epoch, "end", r.End, "lastSeen", r.LastSeen, "ageMillis", r.AgeMS, "mayLose", r.MayLose)
	return r, nil
}

// promotion is a call of Promote.
type promotion struct {
	ctx        context.Context //nolint:containedctx // it lives as long as the call
	acceptLoss bool
	report     replication.PromoteReport
}

// checkLoss performs [role.CheckLoss], and leaves a log that ends with a whole record. The caller holds applying.
func (s *Service) checkLoss(p *promotion) error {
	ctx := p.ctx
	// Readers see the log to its end once this node leads, and what its master acked survives a power cut of this node.
	soon, cancel := context.WithTimeout(ctx, promoteFlush)
	defer cancel()
	if err := s.Flush(soon); err != nil && soon.Err() == nil {
		return err
	}

	if s.o.CheckPromotion != nil && s.Role() == replication.Follower {
		if err := s.o.CheckPromotion(); err != nil {
			return err
		}
	}

	// A stream can end inside a record, which nobody was told is stored. Nothing else is ever truncated here.
	end, endErr := s.WholeEnd(ctx)
	if errors.Is(endErr, engine.ErrRepairing) && p.acceptLoss {
		if endErr = s.AcceptLoss(ctx); endErr == nil {
			end, endErr = s.WholeEnd(ctx)
		}
	}

	// MayLose is 0 where nothing can be lost, and negative where that is not known.
	s.mu.Lock()
	p.report = s.report()
	stopped := s.lastSeen.bye
	s.mu.Unlock()
	switch {
	case errors.Is(endErr, engine.ErrRepairing):
		p.report.MayLose = -1
		return fmt.Errorf("this node's log is corrupt at %d, and the master that may have an intact copy "+
			"does not respond: start the master, accept the loss, or promote another: %w", end, endErr)
	case p.report.MayLose != 0 && !p.acceptLoss:
		return &LossError{p.report, stopped}
	case endErr != nil || end >= s.Written():
		return endErr
	}
	p.report.End = end
	return s.Retract(ctx, end)
}

package ha

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmq/engine"
	"rmq/internal/witness"
	"rmq/replication"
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
	if s.pair.active() && s.Role() == replication.Follower {
		s.pair.pollOnce(ctx) // the operator may have just stopped the master
		if master := s.pair.runningMaster(); master != "" {
			return r, witness.MasterRuns(master)
		}
	}
	err = s.pair.step(func(m *pairMachine) error {
		if err := s.pair.betterChoice(); err != nil {
			return err
		}
		if r, err = s.promote(ctx, acceptLoss); err == nil {
			m.Overrule(true)
		}
		return err
	})
	return r, err
}

func (s *Service) promote(ctx context.Context, acceptLoss bool) (replication.PromoteReport, error) {
	s.applying.Lock()
	defer s.applying.Unlock()

	// Readers see the log to its end once this node leads, and what its master acked survives a power cut of this node.
	soon, cancel := context.WithTimeout(ctx, promoteFlush)
	defer cancel()
	if err := s.Flush(soon); err != nil && soon.Err() == nil {
		return replication.PromoteReport{}, err
	}

	if s.o.CheckPromotion != nil && s.Role() == replication.Follower {
		if err := s.o.CheckPromotion(); err != nil {
			return replication.PromoteReport{}, err
		}
	}

	// A stream can end inside a record, which nobody was told is stored. Nothing else is ever truncated here.
	end, endErr := s.WholeEnd(ctx)
	if errors.Is(endErr, engine.ErrRepairing) && acceptLoss && s.Role() != replication.Leader {
		if endErr = s.AcceptLoss(ctx); endErr == nil {
			end, endErr = s.WholeEnd(ctx)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Role() == replication.Leader {
		return replication.PromoteReport{}, fmt.Errorf("%s leads already, in epoch %d", s.o.ID, s.rec.Epochs.Last())
	}

	// MayLose is 0 where nothing can be lost, and negative where that is not known.
	r := s.report()
	if errors.Is(endErr, engine.ErrRepairing) {
		r.MayLose = -1
		return r, fmt.Errorf("this node's log is corrupt at %d, and the master that may have an intact copy "+
			"does not respond: start the master, accept the loss, or promote another: %w", end, endErr)
	}
	if r.MayLose != 0 && !acceptLoss {
		return r, &LossError{r, s.lastSeen.bye}
	}

	if endErr != nil {
		return r, endErr
	}
	if end < s.Written() {
		if err := s.Retract(ctx, end); err != nil {
			return r, err
		}
		r.End = end
	}

	// A read-only master keeps Former: it may not have announced its last promotion yet.
	if s.Role() == replication.Follower {
		s.rec.Former = s.master
	}
	if s.rec.Partner != "" {
		// The partner may win its ticket unseen, and must still give way.
		s.rec.Heard = max(s.rec.Heard, s.rec.Epochs.Last()) + PromotionStep
	}
	how := takeover{promoted: s.Role() == replication.Follower, lossless: r.MayLose == 0, showsAll: true}
	if err := s.leadLocked(how); err != nil {
		return r, err
	}
	s.endStartWaitLocked()
	r.Epoch = s.rec.Epochs.Last()

	for c := range s.conns {
		c.close()
	}
	s.o.Logger.Warn("promoted to master: make sure that the old master is stopped",
		"epoch", r.Epoch, "end", r.End, "lastSeen", r.LastSeen, "ageMillis", r.AgeMS, "mayLose", r.MayLose)
	return r, nil
}

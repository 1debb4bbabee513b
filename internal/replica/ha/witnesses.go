package ha

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmq/internal/base/host"
	"rmq/internal/base/run"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/internal/server/witness"
	"rmq/replication"
)

const (
	// pollPeriod is the time between two polls of the witnesses, and the timeout of a request to one.
	pollPeriod = time.Second
	// foundWait is the time for which an empty node looks for other nodes before it begins a log. A node with a log has
	// polled twice by then.
	foundWait = 3 * pollPeriod
)

// witnesses polls the name servers, and claims tickets there.
type witnesses struct {
	s      *Service
	polled atomic.Pointer[[]witness.Info] // nil before the first poll
	wake   chan struct{}

	// Only the polling goroutine uses these.
	marked []string  // the runs at which the founding ticket is spent
	alone  time.Time // since when this node could have begun a log; zero: it could not
}

func (w *witnesses) list() []witness.Info {
	if all := w.polled.Load(); all != nil {
		return *all
	}
	return nil
}

// of returns the witness of t, if it has responded to the last poll.
func (w *witnesses) of(t witness.Ticket) (witness.Info, bool) {
	for _, info := range w.list() {
		if info.Run == t.Run {
			return info, true
		}
	}
	return witness.Info{Addr: t.Witness}, false
}

// poll asks the witnesses for their run ids while the rules apply, and repeats the survey of a master that needs it.
func (w *witnesses) poll(ctx context.Context) error {
	s := w.s
	for ctx.Err() == nil {
		period := time.Hour
		if s.state().Rules {
			w.pollOnce(ctx)
			w.reviewFounding(ctx)
			period = pollPeriod
		}
		if st := s.state(); st.Rules && st.Phase == failover.Alone || s.lookout.rival.Load() != nil {
			if err := s.lookout.survey(ctx, pollPeriod); err != nil && s.running.Err() == nil && s.logged.Due("survey") {
				s.o.Logger.Error("epoch file cannot be saved", "err", err)
			}
		}
		if st := s.state(); st.Rules && st.Phase == failover.Waiting || s.lookout.rival.Load() != nil {
			period = pollPeriod / 5 // the node looks for another
		}
		run.Sleep(ctx, period, w.wake)
	}
	return nil
}

func (w *witnesses) pollOnce(ctx context.Context) {
	s := w.s
	var all []witness.Info
	if s.o.Witnesses != nil {
		soon, cancel := context.WithTimeout(ctx, pollPeriod)
		defer cancel()
		all = s.o.Witnesses.Poll(soon)
	}
	master := w.runningMaster()
	count := len(w.list())
	w.polled.Store(&all)
	if s.state().Phase == failover.Waiting && (master != w.runningMaster() || count != len(all)) {
		s.changed() // the reason for the wait is another one
	}
}

// runningMaster returns the client address of another node that a witness has as the master, or "".
func (w *witnesses) runningMaster() string {
	for _, info := range w.list() {
		if info.Master != "" && info.Master != w.s.o.Client {
			return info.Master
		}
	}
	return ""
}

// reviewFounding claims the founding ticket of this broker name, which each run of a witness grants once. An empty node that
// gets it everywhere begins the log. A node with a log claims it too, so that no emptied node gets it.
func (w *witnesses) reviewFounding(ctx context.Context) {
	s := w.s
	all := w.byRun()
	if s.Appended() > 0 || s.state().Phase != failover.Waiting {
		var marked []string
		for _, info := range all {
			if slices.Contains(w.marked, info.Run) {
				marked = append(marked, info.Run)
			} else if _, err := w.claimOnce(ctx, info, "", s.incarnation); err == nil {
				marked = append(marked, info.Run)
			}
		}
		w.marked = marked
		return
	}

	founded := role.Founded{Nodes: len(s.listedOthers()) + 1}
	s.roles.mu.Lock()
	may := s.roles.machine.MayFound(founded.Nodes)
	s.roles.mu.Unlock()
	spent := slices.ContainsFunc(all, func(info witness.Info) bool { return slices.Contains(w.marked, info.Run) })
	switch {
	case !may || spent || len(all) == 0 || s.objection() != nil:
		w.alone = time.Time{}
	case w.alone.IsZero():
		w.alone = time.Now()
	case time.Since(w.alone) >= foundWait:
		if granted, _ := w.claimAll(ctx, "", s.incarnation); granted < len(all) {
			return
		}
		if err := s.step(founded); err != nil && s.logged.Due("found") {
			s.o.Logger.Error("epoch file cannot be saved", "err", err)
		}
	}
}

// byRun returns the witnesses in one order at all nodes, so that two of them cannot share the witnesses between them.
func (w *witnesses) byRun() []witness.Info {
	return slices.SortedFunc(slices.Values(w.list()), func(a, b witness.Info) int { return strings.Compare(a.Run, b.Run) })
}

// claimAll is claimOnce at each witness, up to the first that does not grant it.
func (w *witnesses) claimAll(ctx context.Context, epoch, node string) (granted int, rejected bool) {
	for _, info := range w.byRun() {
		if ok, err := w.claimOnce(ctx, info, epoch, node); !ok {
			return granted, err == nil
		}
		granted++
	}
	return granted, false
}

// claimOnce claims the right to continue an epoch without a partner; that of "" is the founding ticket.
func (w *witnesses) claimOnce(ctx context.Context, at witness.Info, epoch, node string) (granted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollPeriod)
	defer cancel()
	short := func(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(text))) }
	t := witness.Ticket{Number: witness.FoundingPrefix + short(w.s.o.Cluster+epoch), Run: at.Run}
	return w.s.o.Witnesses.Claim(ctx, at.Addr, t, short(node))
}

// The ranks of a witness, as a master sees them.
const (
	unreachable = iota
	slaveHost
	ownHost // the loss of the slave's host needs no operator
	thirdHost
)

func (s *Service) rank(w witness.Info, slave pairBeat) int {
	switch {
	case !slices.Contains(slave.Runs, w.Run):
		return unreachable
	case w.Host != "" && w.Host == s.o.Host:
		return ownHost
	case w.Host != "" && w.Host == slave.Host:
		return slaveHost
	}
	return thirdHost
}

// newTicket returns a ticket at the best witness that both nodes reach, and whether that is better than the present one.
func (s *Service) newTicket(slave pairBeat) (t witness.Ticket, better bool) {
	t.Number = rand.Text()
	best := unreachable
	for _, w := range s.witnesses.list() {
		if r := s.rank(w, slave); r > best {
			best = r
			t.Witness = w.Addr
			t.Run = w.Run
		}
	}
	present, _ := s.witnesses.of(s.state().Ticket)
	return t, best > s.rank(present, slave)
}

// probe makes the partner overdue at once if its process is gone. A killed process closes its listener last, so it tries a
// few times.
func (s *Service) probe(addr string, t witness.Ticket) {
	s.group.TryGo("probe", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, s.o.FailoverTimeout)
		defer cancel()
		for wait := time.Millisecond; ctx.Err() == nil && s.state().Ticket == t; wait *= 2 {
			conn, err := s.o.Dial(ctx, addr)
			if host.IsRefused(err) {
				s.partnerGone(t)
				break
			}
			if err == nil {
				_ = conn.Close() // nothing was sent
			}
			run.Sleep(ctx, wait, nil)
		}
		return nil
	})
}

func (s *Service) partnerGone(t witness.Ticket) {
	s.roles.mu.Lock()
	defer s.roles.mu.Unlock()
	st := s.state()
	if c, ok := st.Session.(*peerConn); st.Ticket == t && (!ok || c.closed.Load()) {
		s.roles.watch.stuck = slaveTicks
		_ = s.stepLocked(&occasion{}, s.tick()) // it only starts a claim
	}
}

// startClaim performs [role.Claim].
func (s *Service) startClaim(t witness.Ticket) {
	s.group.TryGo("claim", func(ctx context.Context) error {
		granted, err := s.claim(ctx, t)
		s.roles.mu.Lock()
		s.roles.watch.wary = s.roles.watch.wary || granted
		saveErr := s.stepLocked(&occasion{}, role.Claimed{Ticket: t, Granted: granted, Rejected: !granted && err == nil})
		s.roles.mu.Unlock()

		err = errors.Join(err, saveErr)
		if err != nil && !errors.Is(err, role.ErrNeedless) && s.running.Err() == nil && s.logged.Due("claim "+t.Number) {
			s.o.Logger.Warn("no contact with the partner, and this node cannot continue alone: trying again",
				"witness", t.Witness, "err", err)
		}
		return nil
	})
}

func (s *Service) claim(ctx context.Context, t witness.Ticket) (granted bool, err error) {
	if s.o.Witnesses == nil {
		return false, errors.New("this node has no witnesses")
	}
	// A node with a dead disk or a corrupt log must not win.
	if err = s.Flush(ctx); err == nil && s.Role() != replication.Leader {
		_, err = s.WholeEnd(ctx)
	}
	if err != nil {
		return false, err
	}

	// Nor must one that can send but not receive: it would spend the ticket, and never learn that.
	w, _ := s.witnesses.of(t)
	ctx, cancel := context.WithTimeout(ctx, max(pollPeriod, s.o.FailoverTimeout))
	defer cancel()
	if err := s.o.Witnesses.Reach(ctx, w.Addr); err != nil {
		return false, err
	}
	if err := s.step(role.Claiming{Ticket: t}); err != nil {
		return false, err
	}
	return s.o.Witnesses.Claim(ctx, w.Addr, t, s.incarnation)
}

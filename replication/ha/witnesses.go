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

	"rmq/internal/host"
	"rmq/internal/run"
	"rmq/internal/witness"
	"rmq/replication"
	"rmq/replication/ha/internal/failover"
	"rmq/replication/ha/internal/role"
)

const (
	// pollPeriod is the time between two polls of the witnesses, and the timeout of a request to one.
	pollPeriod = time.Second
	// foundWait is the time for which an empty node looks for other nodes before it begins a log. A node with a log has
	// polled twice by then.
	foundWait = 3 * pollPeriod
)

// witnesses is the state of the polls.
type witnesses struct {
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

// poll asks the witnesses for their run ids while the rules apply.
func (s *Service) poll(ctx context.Context) error {
	for s.awaitRules(ctx, s.witnesses.wake) {
		s.pollOnce(ctx)
		s.reviewFounding(ctx)
		period := pollPeriod
		switch s.state().Phase {
		case failover.Waiting:
			period /= 5 // the node looks for the address of another
		case failover.Alone:
			s.greetAlone(ctx)
		default:
		}
		run.Sleep(ctx, period, s.witnesses.wake)
	}
	return nil
}

func (s *Service) pollOnce(ctx context.Context) {
	var all []witness.Info
	if w := s.o.Witnesses; w != nil {
		soon, cancel := context.WithTimeout(ctx, pollPeriod)
		defer cancel()
		all = w.Poll(soon)
	}
	master := s.runningMaster()
	count := len(s.witnesses.list())
	s.witnesses.polled.Store(&all)
	if s.state().Phase == failover.Waiting && (master != s.runningMaster() || count != len(all)) {
		s.changed() // the reason for the wait is another one
	}
}

// runningMaster returns the client address of another node that a witness has as the master, or "".
func (s *Service) runningMaster() string {
	for _, w := range s.witnesses.list() {
		if w.Master != "" && w.Master != s.o.Client {
			return w.Master
		}
	}
	return ""
}

// reviewFounding claims the founding ticket of this broker name, which each run of a witness grants once. An empty node that
// gets it everywhere begins the log. A node with a log claims it too, so that no emptied node gets it.
func (s *Service) reviewFounding(ctx context.Context) {
	w := &s.witnesses
	// In one order at all nodes, so that two of them cannot share the witnesses between them.
	all := slices.SortedFunc(slices.Values(w.list()), func(a, b witness.Info) int { return strings.Compare(a.Run, b.Run) })
	if s.Appended() > 0 || s.state().Phase != failover.Waiting {
		var marked []string
		for _, info := range all {
			if slices.Contains(w.marked, info.Run) {
				marked = append(marked, info.Run)
			} else if _, err := s.claimFounding(ctx, info); err == nil {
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
	switch {
	case !may || len(all) == 0 || s.objection() != nil:
		w.alone = time.Time{}
	case w.alone.IsZero():
		w.alone = time.Now()
	case time.Since(w.alone) >= foundWait:
		for _, info := range all {
			if slices.Contains(w.marked, info.Run) {
				return
			}
			if granted, err := s.claimFounding(ctx, info); !granted {
				if err == nil {
					w.marked = []string{info.Run}
				}
				return
			}
		}
		if err := s.step(founded); err != nil && s.logged.Due("found") {
			s.o.Logger.Error("epoch file cannot be saved", "err", err)
		}
	}
}

func (s *Service) claimFounding(ctx context.Context, at witness.Info) (granted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollPeriod)
	defer cancel()
	sum := sha256.Sum256([]byte(s.o.Cluster))
	t := witness.Ticket{Number: fmt.Sprintf("%s%x", witness.FoundingPrefix, sum[:16]), Run: at.Run}
	return s.o.Witnesses.Claim(ctx, at.Addr, t, s.incarnation)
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

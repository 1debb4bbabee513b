package ha

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/version"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/replication"
)

const (
	greetingTime  = time.Second // a master of ours has greeted by then
	handshakeTime = 5 * time.Second
	minBackoff    = 20 * time.Millisecond
	maxBackoff    = time.Second

	// writeAckGap is the least time between the acks of unsynced bytes, where only synced ones count.
	writeAckGap = 5 * time.Millisecond
)

var (
	errAgain = errors.New("dial again")
	errStale = errors.New("it leads in an older epoch")
)

// Follow implements [control.Promoter]. Only a follower changes its master.
func (s *Service) Follow(haAddr, clientAddr string) {
	s.mu.Lock()
	if haAddr == "" {
		haAddr = s.master
		if s.mClientSent {
			clientAddr = s.mClient
		}
	}
	same := s.master == haAddr && s.mClient == clientAddr
	if s.Role() == replication.Follower && haAddr != s.o.Advertise {
		s.mClientSent = s.mClientSent && same
		s.master = haAddr
		s.mClient = clientAddr
	}
	s.mu.Unlock()

	if !same {
		s.changed()
		run.Wake(s.turn)
	}
}

// follow follows the master while this node is a slave.
func (s *Service) follow(ctx context.Context) error {
	if s.o.Ready != nil {
		select {
		case <-s.o.Ready:
		case <-ctx.Done():
		}
	}

	wait := minBackoff
	last := ""
	var addrs []string
	next := 0 // index in addrs
	for ctx.Err() == nil {
		now := s.candidates()
		if len(now) > 0 && len(addrs) > 0 && now[0] != addrs[0] {
			next = 0 // a redirect or a name server has named another master
		}
		addrs = now
		if st := s.state(); st.Phase != failover.Waiting || len(addrs) == 0 {
			next = 0
			wait = minBackoff
			pause := time.Hour
			if st.Phase == failover.Waiting && st.Rules {
				pause = announcePeriod // for the next poll
			}
			run.Sleep(ctx, pause, s.turn)
			continue
		}

		addr := addrs[next%len(addrs)]
		err := s.session(ctx, addr)
		if ctx.Err() != nil || errors.Is(err, role.ErrClosed) {
			return nil //nolint:nilerr // it ended because the node closes
		}
		if errors.Is(err, errAgain) || errors.Is(err, role.ErrLate) || s.Role() != replication.Follower {
			wait = minBackoff
			continue
		}

		// The same error is logged only once, unless a stream has run in between.
		what := "cannot follow the master, trying again"
		lost := s.followed.Swap(false)
		rules := s.state().Rules
		if !lost && err != nil {
			s.wait.failure.Store(&err)
		}
		// A node with automatic failover tries several addresses in turn.
		if text := fmt.Sprint(err); lost || text != last && (!rules || s.logged.Due(text)) {
			if lost {
				what = "connection to the master lost, reconnecting"
			}
			s.o.Logger.Warn(what, "master", addr, "err", err)
			last = text
		}
		if errors.Is(err, io.EOF) {
			wait = minBackoff
		}

		run.Sleep(ctx, wait, s.turn) // the loop checks ctx
		longest := maxBackoff
		// Without automatic failover a master that responds is the right one, whatever it has responded.
		if op, ok := errors.AsType[*net.OpError](err); rules || ok && op.Op == "dial" {
			longest = announcePeriod // a master that is started again waits for its slaves
			next++
		}
		if lost && rules {
			next = 0
		}
		wait = min(2*wait, longest)
	}
	return nil
}

// session follows the master at addr over one connection.
func (s *Service) session(ctx context.Context, addr string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	turn := s.state().Turn
	if err := s.awaitOwn(ctx); err != nil {
		return err
	}

	conn, err := s.o.Dial(ctx, addr)
	if err != nil {
		return err
	}
	c := newPeerConn(s, conn)
	c.pair.turn = turn
	defer s.connectionEnded(c)
	if !c.track() {
		return nil
	}
	defer c.untrack()
	stop := context.AfterFunc(ctx, c.close)
	defer stop()

	if _, err := conn.Write(ownPreamble[:]); err != nil {
		return err
	}
	deadline := time.Now().Add(greetingTime)
	if err := conn.SetReadDeadline(deadline); err != nil {
		return err
	}

	// A master of ours greets at once. One of Apache takes the preamble for a report of a slave at -1 and stays silent.
	_, err = c.br.Peek(1)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		if s.state().Rules {
			return errors.New("it does not greet: it hangs, or is a master of Apache, which needs enableControllerMode=false here")
		}
		host, admitted := s.stockPeer(conn.RemoteAddr())
		if !admitted && s.o.Keys.Requires() {
			return fmt.Errorf("it does not greet, so it is a master of Apache or a stranger, "+
				"and this node believes only those with the same innerClientAuthenticationCredentials: "+
				"to follow it without, name %s in haStockPeers", host)
		}
		return s.followStock(ctx, c)
	}

	deadline = time.Now().Add(2 * handshakeTime)
	if err := conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	greeting, _, err := c.read()
	if err != nil || greeting.Type != FrameGreeting {
		return fmt.Errorf("no greeting, %w: that address is not the replication port of a master, "+
			"which is its haListenPort, listenPort + 1 unless set; check haMasterAddress",
			cmp.Or(err, ErrNotOurs))
	}
	if err := c.prove(greeting); err != nil {
		return err
	}

	s.mu.Lock()
	s.lastSeen.lease = time.Time{} // a master that has been greeted may lead
	s.mu.Unlock()
	heard := s.NewestEpoch()
	me, err := s.introduce(ctx)
	if err != nil {
		return err
	}
	if me.Pair = s.ownPair(); me.Pair.Partner != "" {
		me.dropIdleElections()
	}
	if err := c.writeJSON(FrameHello, me); err != nil {
		return err
	}

	h, body, err := c.read()
	if err != nil {
		return err
	}
	switch h.Type {
	case FrameRefuse:
		if me.Successor != "" && bytes.Contains(body, []byte(releaseDeclined)) {
			s.takeBack(heard)
		}
		return fmt.Errorf("the master rejects this slave: %s", body)
	case FrameWelcome:
	default:
		return fmt.Errorf("%v where a welcome is expected", h.Type)
	}
	w, err := parseWelcome(body)
	if err != nil {
		return err
	}
	if err := conn.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	s.met(ctx, c, w.ID)
	return s.obey(ctx, c, me, w, h.Group)
}

// awaitOwn returns when the log has everything that this node has appended as a master. Bytes written after the
// handshake would take the place of the new master's messages, and the two logs would never agree again.
func (s *Service) awaitOwn(ctx context.Context) error {
	s.submit.Lock() // appends that began before the leadership ended are through
	end := s.Appended()
	s.submit.Unlock()
	return s.WaitRaw(ctx, end-1, engine.UptoWritten)
}

// obey carries out the master's answer to the handshake: follow its log, cut this log first, or begin with an empty
// one. It first works out the same decision from both descriptions. It does not obey a master that demands anything
// else, because a cut removes messages.
func (s *Service) obey(
	ctx context.Context,
	c *peerConn,
	me Hello,
	w Welcome,
	group uint64,
) error {
	switch w.Do {
	case StepRedirect:
		if w.Leader == "" || w.Leader == s.o.Advertise {
			return fmt.Errorf("%s does not lead and knows no leader", w.ID)
		}
		s.Follow(w.Leader, w.LeaderClient)
		return fmt.Errorf("%s does not lead: %s may", w.ID, w.Leader)
	case StepNone:
		return errStale
	}

	s.mu.Lock()
	own := s.rec.Group
	s.mu.Unlock()
	want := decide(side{w.Hello, group}, side{me, own})
	switch {
	case !w.Tables:
		return errors.New(version.TooOld(w.ID))
	// The master has lost messages that this slave still has, and wants them back.
	case want.Ahead && w.Do == StepPull:
		s.applying.Lock()
		defer s.applying.Unlock()
		if s.Role() != replication.Follower {
			return errAgain // a promotion has come since the handshake began
		}
		return s.giveBack(ctx, c, w.Pos)
	case want.Refuse != "":
		return errors.New(want.refusal())
	case want.Demote:
		return errStale
	case want.Do != w.Do || want.Pos != w.Pos:
		return fmt.Errorf("%s says %s at %d, which does not follow from what both hold (%s at %d): nothing is done",
			w.ID, w.Do, w.Pos, want.Do, want.Pos)
	}

	c.pair.peer = w.Hello
	master := cmp.Or(w.Pair, &failover.Hello{Phase: failover.Alone})
	c.pair.beats.Store(w.Pair != nil && w.Do == StepStream)
	adopt := func(saved failover.Saved) error { return s.adopt(ctx, c, w, group, want.Own, saved) }
	err := s.stepWith(&occasion{adopt: adopt}, role.Follow{Conn: c, Turn: c.pair.turn, Master: *master})
	c.awaitHangUp()
	// After a cut or a restart the log has changed, so a new handshake decides where the stream begins.
	if err != nil || w.Do != StepStream {
		return cmp.Or(err, errAgain)
	}

	s.changed()
	s.followed.Store(true)
	s.o.Logger.Info("following the master",
		"master", w.ID, "from", w.Pos, "epoch", w.Epochs.Last(), "behind", w.End-w.Pos)
	return s.stream(ctx, c, w)
}

// adopt makes the sender of w this node's master. The log changes before the epoch file does: after a crash in between the
// next handshake decides again. own is [outcome.Own]. The caller holds applying.
func (s *Service) adopt(ctx context.Context, c *peerConn, w Welcome, group uint64, own int64, saved failover.Saved) error {
	end := s.Written()
	s.mu.Lock()
	rec := s.rec
	s.recordPartner(&rec, saved)
	if w.Pair != nil || rec.Successor != "" {
		s.master = w.Listen
	}
	rec.Successor = ""
	rec.Group = group
	// A log that is empty, or is about to be, is complete where the master's ends now.
	rec.CompleteAt = min(rec.CompleteAt, w.Pos)
	if end < s.rec.CompleteAt || end == s.Min() || w.Do == StepRestart {
		rec.CompleteAt = w.End
	}
	rec.Mode = w.Mode
	rec.Heard = max(rec.Heard, w.Epochs.Last())
	if m, err := replication.ParseMode(w.Mode); err == nil {
		s.mode = m
	}

	s.mID = w.ID
	s.mClient = w.Client
	s.mClientSent = true
	s.mStock = false
	s.mOld = false
	s.why = ""

	if !slices.ContainsFunc(rec.Peers, func(p knownPeer) bool { return p.ID == w.ID && p.Until == 0 }) {
		rec.Peers = s.peersUntil(end)
	}
	rec.Peers = s.withPeer(rec.Peers, c, &w.Hello)
	delete(s.left, w.ID)
	rec.Leader = w.Listen
	rec.Client = w.Client
	rec.Formers = slices.DeleteFunc(w.Formers, func(addr string) bool {
		return addr == s.o.Advertise
	})
	rec.Asked = s.o.asked()
	rec.Replicas = nil
	if s.counts() {
		// If this node loses power, and is then started as the master, this master may have the only copy.
		rec.Replicas = []string{w.ID}
		rec.Copies = 0
	}
	s.mu.Unlock()

	switch w.Do {
	case StepTruncate:
		s.o.Logger.Warn("this broker has messages that the master does not have: "+
			"its log is truncated, and a copy of what is cut out is kept",
			"from", w.Pos, "bytes", end-w.Pos, "master", w.ID,
			"fix", "mqadmin store replay sends them again")
		if err := s.Retract(ctx, w.Pos); err != nil {
			return err
		}
		rec.Epochs = rec.Epochs.upTo(w.Pos)
	case StepRestart:
		if err := s.saveCompleteAt(w.End); err != nil {
			return err
		}
		s.o.Logger.Warn("the master no longer has the messages that come next here: "+
			"this slave empties its log and resumes from the master's oldest",
			"ends", end, "begins", w.Pos, "master", w.ID)
		if own < s.Written() {
			if err := s.Retract(ctx, own); err != nil {
				return err
			}
		}
		// No copy is kept of messages that the master has had: there may be no room.
		if err := s.Restart(ctx, w.Pos); err != nil {
			return err
		}
		rec.Epochs = nil
	case StepStream:
		rec.Epochs = w.Epochs.upTo(w.Pos)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.transfer.group.Store(group)
	return s.saveLocked(rec)
}

// saveCompleteAt saves that this slave is incomplete until its log has reached end.
func (s *Service) saveCompleteAt(end int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	rec.CompleteAt = end
	return s.saveLocked(rec)
}

// giveBack sends what a master in the same epoch has lost.
func (s *Service) giveBack(ctx context.Context, c *peerConn, pos int64) error {
	for end := s.Written(); pos < end; {
		n := int(min(MaxDataBytes, end-pos))
		r, err := s.readVerified(ctx, pos, n, engine.UptoWritten)
		if err != nil {
			return err
		}
		h := c.header(FrameData)
		h.Pos = pos
		c.writing.Lock()
		err = c.writeData(h, r)
		c.writing.Unlock()
		pos += int64(len(r.Bytes))
		r.Release()
		if err != nil {
			return err
		}
	}
	_, _ = c.br.ReadByte() // until the master has it all and closes
	return errAgain
}

// HAClient is one stream from a master, as its slave sees it.
type HAClient struct {
	s       *Service
	c       *peerConn
	group   uint64
	epoch   int64 // of the master
	epochs  Epochs
	durable bool // acks count once synced

	unacked int          // log bytes taken since the last ack of them; only the reading goroutine uses it
	ackedAt int64        // the time of that ack, on the clock of hops
	aimedAt time.Time    // when the master had record.CompleteAt as its end
	meta    atomic.Int64 // number of the newest document that was taken
}

// stream takes what the master sends until the connection ends.
func (s *Service) stream(ctx context.Context, c *peerConn, w Welcome) error {
	hc := &HAClient{
		s:       s,
		c:       c,
		group:   s.transfer.group.Load(),
		epoch:   w.Epochs.Last(),
		epochs:  w.Epochs,
		durable: w.Durable,
		ackedAt: -int64(writeAckGap),
		aimedAt: time.Now(),
	}
	c.limit = FrameMeta.maxBody()

	g := run.New(ctx, "ha/follow")
	defer func() {
		c.close()
		g.Cancel()
		_ = g.Wait() // the reader has seen the same error
	}()
	if w.Durable {
		flushed := s.Flushed() // the first ack covers it
		// The syncer closes the connection when it fails, which ends the read loop below.
		g.Go("syncer", func(ctx context.Context) error {
			defer c.close()
			return hc.syncs(ctx, flushed)
		})
	}

	if err := hc.ack(); err != nil {
		return err
	}
	if w.Pair != nil {
		s.startHeartbeat(c)
	}
	for {
		h, body, err := c.read()
		if err != nil {
			return err
		}
		if h.Group != hc.group || h.Epoch > hc.epoch {
			return fmt.Errorf("%v of group %016x, epoch %d, on a stream of %016x, %d",
				h.Type, h.Group, h.Epoch, hc.group, hc.epoch)
		}
		if err := hc.take(ctx, h, body); err != nil {
			return err
		}
	}
}

// take applies one frame.
func (hc *HAClient) take(ctx context.Context, h Header, body []byte) error {
	s := hc.s
	switch h.Type {
	case FrameData:
	case FramePair:
		if hc.unacked > 0 { // it was left to the next frame
			hc.unacked = 0
			if err := hc.ack(); err != nil {
				return err
			}
		}
		return s.receivePair(hc.c, body)
	case FrameMeta:
		name, doc, err := parseMeta(body)
		if err != nil {
			return err
		}
		if name == queueOffsets {
			s.takeQueueOffsets(doc)
		} else if s.o.Events.Meta != nil {
			// doc points into the connection's buffer, which the next read reuses.
			own := append([]byte(nil), doc...)
			s.o.Events.Meta(name, own)
		}
		hc.meta.Store(h.End)
		return hc.ack()
	case FrameBye:
		s.mu.Lock()
		s.lastSeen = lastSeen{
			end: h.End,
			at:  time.Now(),
			bye: true,
		}
		if h.Flags&FlagLease != 0 {
			// A tenth is left as a margin, because the two nodes measure the lease on different clocks.
			acked := s.stamped(uint16(h.Pos))
			s.lastSeen.lease = acked.Add(byeLease * 9 / 10)
		}
		s.mu.Unlock()
		return nil
	case FrameRefuse:
		return fmt.Errorf("the master rejects this slave: %s", body)
	default:
		return fmt.Errorf("%v in a stream", h.Type)
	}

	if err := hc.apply(ctx, h, body); err != nil {
		if !errors.Is(err, errAgain) {
			_ = s.step(role.CannotStore{Conn: hc.c}) // it fails only after Close
			hc.c.awaitHangUp()
		}
		return err
	}

	// If another frame is buffered, one ack covers both.
	hc.unacked += len(body)
	if hc.c.br.Buffered() >= HeaderBytes && hc.unacked < MaxDataBytes {
		return nil
	}
	// So does the ack of the sync, which is the one that the master waits for.
	now := s.hops.now()
	if hc.durable && len(body) > 0 && now-hc.ackedAt < int64(writeAckGap) {
		return nil
	}
	hc.ackedAt = now
	hc.unacked = 0
	return hc.ack()
}

// apply writes the log bytes of one frame to the end of this log, and records the master's state from its header.
func (hc *HAClient) apply(ctx context.Context, h Header, body []byte) error {
	s := hc.s
	s.applying.Lock()
	defer s.applying.Unlock()
	if hc.c.pair.released.Load() {
		return nil
	}
	if s.Role() != replication.Follower || hc.c.closed.Load() {
		return errAgain
	}

	now := time.Now()
	s.mu.Lock()
	s.lastSeen = lastSeen{
		end: h.End,
		at:  now,
	}
	var err error
	if s.rec.Lost && h.End == s.Written() && s.Refusal() == nil {
		// This log has everything again.
		rec := s.rec
		rec.Lost = false
		err = s.saveLocked(rec)
	}

	// A new epoch is saved before its first bytes, so that this log never has bytes of an unknown epoch.
	last := s.rec.Epochs.Last()
	if err == nil && len(body) > 0 && h.Epoch != last {
		if h.Epoch < last {
			err = fmt.Errorf("bytes of epoch %d, this log is in %d: %w", h.Epoch, last, errStale)
		} else {
			rec := s.rec
			rec.Epochs = rec.Epochs.add(hc.epochOf(h))
			err = s.saveLocked(rec)
		}
	}
	reaches := h.Pos < s.rec.CompleteAt && h.Pos+int64(len(body)) >= s.rec.CompleteAt
	s.mu.Unlock()
	// A fill that has taken long has left this slave far behind again.
	if err == nil && reaches && now.Sub(hc.aimedAt) > s.o.InSyncTime {
		hc.aimedAt = now
		err = s.saveCompleteAt(h.End)
	}
	if err != nil {
		return err
	}

	if h.Pos != s.Written() {
		return fmt.Errorf("bytes at %d, this log ends at %d: %w", h.Pos, s.Written(), errAgain)
	}
	if len(body) > 0 {
		if err := s.writeVerified(ctx, hc.c, body); err != nil {
			return err
		}
	}
	s.SetConfirm(min(h.Confirm, s.Written()))
	return nil
}

// epochOf returns the record of the epoch that begins with this frame. The caller holds s.mu.
func (hc *HAClient) epochOf(h Header) Epoch {
	for _, e := range hc.epochs {
		if e.Epoch == h.Epoch && e.Start == h.Pos {
			return e
		}
	}
	return Epoch{
		Epoch: h.Epoch,
		Start: h.Pos,
		By:    hc.s.mID,
	}
}

// ack sends the master the written and the synced end of this log.
func (hc *HAClient) ack() error {
	s := hc.s
	flushed := s.Flushed() // read first, so that it never exceeds the written position
	written := s.Written()
	if hc.c.pair.released.Load() {
		return nil
	}
	return hc.c.write(Header{
		Type:    FrameAck,
		Flags:   s.stamp(),
		Group:   hc.group,
		Epoch:   hc.epoch,
		Pos:     written,
		Confirm: flushed,
		End:     hc.meta.Load(),
	}, nil)
}

// syncs syncs all that is written after acked, regardless of this node's flushDiskType, and acks it.
func (hc *HAClient) syncs(ctx context.Context, acked int64) error {
	s := hc.s
	upto := engine.UptoWritten
	if s.o.Engine.Flush == engine.SyncFlush {
		upto = engine.UptoFlushed // the store syncs by itself
	}
	for {
		if err := s.WaitRaw(ctx, acked, upto); err != nil {
			return err
		}
		if upto == engine.UptoWritten {
			if err := s.Flush(ctx); err != nil {
				return err
			}
		}
		acked = s.Flushed()
		if err := hc.ack(); err != nil {
			return err
		}
	}
}

// announcePeriod is the interval at which a promoted node calls the master that it replaced. If that master is started
// again, it takes messages and shows them to consumers until a call arrives.
const announcePeriod = 100 * time.Millisecond

// announce calls the masters that this node and its predecessors replaced, until each has answered. A call to a host
// that is down hangs for seconds, even after the host is back, so calls overlap.
func (s *Service) announce(ctx context.Context) error {
	t := time.NewTicker(announcePeriod)
	defer t.Stop()

	// The channel bounds the calls under way. When it is full, a call is left to a later tick.
	calls := make(chan struct{}, handshakeTime/announcePeriod)
	for {
		s.mu.Lock()
		formers := s.rec.unannounced()
		s.mu.Unlock()

		for _, former := range formers {
			// A read-only node calls too: it may be waiting for that very master before it leads.
			if s.Role() == replication.Follower || s.isOwn(former) {
				continue
			}
			select {
			case calls <- struct{}{}:
				s.group.Go("call", func(ctx context.Context) error {
					defer func() {
						<-calls
					}()
					if s.announceTo(ctx, former) == nil {
						s.announced(former)
					}
					return nil
				})
			default:
			}
		}

		select {
		case <-t.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// announced records that the former master has answered.
func (s *Service) announced(former string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	if !slices.Contains(rec.unannounced(), former) {
		return
	}

	if rec.Former == former {
		rec.Former = ""
	}
	rec.Formers = slices.DeleteFunc(slices.Clone(rec.Formers), func(addr string) bool {
		return addr == former
	})
	if err := s.saveLocked(rec); err != nil {
		s.o.Logger.Error("epoch file cannot be saved", "err", err)
	}
}

// announceTo announces to a former master that this node leads. The other node refuses if both claim the lead.
func (s *Service) announceTo(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	conn, err := s.o.Dial(ctx, addr)
	if err != nil {
		return err
	}
	c := newPeerConn(s, conn)
	defer c.close()
	stop := context.AfterFunc(ctx, c.close)
	defer stop()

	if greeting, err := c.greet(); err != nil {
		if greeting.Type == FrameGreeting && s.logged.Due(addr+err.Error()) {
			s.o.Logger.Warn("the former master cannot be told that this node leads", "addr", addr, "err", err)
		}
		return err
	}

	me, err := s.introduce(ctx)
	if err != nil {
		return err
	}
	if err := c.writeJSON(FrameAnnounce, me); err != nil {
		return err
	}
	h, body, err := c.read()
	if err == nil && h.Type == FrameRefuse {
		if s.logged.Due(string(body)) {
			s.o.Logger.Warn("the former master refuses to follow", "addr", addr, "why", string(body))
			return errors.Join(net.ErrClosed, s.lookout.survey(ctx, pollPeriod))
		}
		return net.ErrClosed
	}
	// The former master dials this node next.
	if w, bad := parseWelcome(body); err == nil && bad == nil {
		s.met(ctx, c, w.ID)
	}
	return err
}

func readFull(c *peerConn, b []byte) (int, error) {
	return io.ReadFull(c.br, b)
}

package ha

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"rmq/engine"
	"rmq/internal/base/background"
	"rmq/internal/base/run"
	"rmq/internal/base/version"
	"rmq/internal/base/watermark"
	"rmq/internal/replica/guests"
	"rmq/internal/replica/ha/internal/failover"
	"rmq/internal/replica/ha/internal/role"
	"rmq/internal/server/reach"
	"rmq/internal/server/sharedkey"
	"rmq/replication"
)

// confirmDelay is the time for which a new confirmed position waits for a data frame to carry it.
const confirmDelay = 5 * time.Millisecond

// accept takes connections and starts a goroutine for each.
func (s *Service) accept(ctx context.Context) error {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return nil //nolint:nilerr // the node closes
			}
			s.o.Logger.Error("replication connections cannot be accepted", "err", err)
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(100 * time.Millisecond): // out of descriptors, most likely
				continue
			}
		}

		// A connection is a guest until its peer has identified itself, and may be closed for a newer one.
		leave, closed := s.guests.Admit(conn)
		if closed != nil {
			s.audit(closed.RemoteAddr(), "", guests.TooManyGuests, guests.TooManyGuestsFix)
		}

		s.group.Go("connection", func(ctx context.Context) error {
			defer leave(false)
			closeConn := func() {
				_ = conn.Close() // it may be closed already
			}
			defer closeConn()
			stop := context.AfterFunc(ctx, closeConn)
			defer stop()

			known := func() {
				leave(true)
			}
			id, err := s.receive(ctx, conn, known)
			if err != nil && !ended(ctx, err) {
				s.audit(conn.RemoteAddr(), id, err.Error(), "check what speaks to the replication port from there")
			}
			return nil
		})
	}
}

// receive serves an incoming connection until it ends, and returns the id of the peer if it has become a slave.
// It calls known when the peer has identified itself.
func (s *Service) receive(ctx context.Context, conn net.Conn, known func()) (id string, err error) {
	deadline := time.Now().Add(s.o.greeting)
	if err := conn.SetDeadline(deadline); err != nil {
		return "", err
	}
	if s.o.Secure != nil {
		if conn, err = s.o.Secure(ctx, conn); err != nil {
			return "", guests.Greeting(err, s.o.greeting)
		}
	}

	c := newPeerConn(s, conn)
	defer c.close()
	if !c.track() {
		return "", nil
	}
	defer c.untrack()

	err = s.serve(ctx, c, known)
	if c.replica == nil {
		return "", guests.Greeting(err, s.o.greeting)
	}
	return c.replica.id, err
}

// serve handles an incoming connection. Its first bytes show whether the slave is ours or Apache's.
func (s *Service) serve(ctx context.Context, c *peerConn, known func()) error {
	var first [stockReportBytes]byte
	if _, err := readFull(c, first[:]); err != nil {
		return err
	}
	if first != ownPreamble {
		if !s.awaitOpen(ctx) {
			return nil
		}
		return s.serveStock(ctx, c, first, known)
	}

	greeting := c.header(FrameGreeting)
	greeting.Flags = FlagFetch
	if s.o.Keys != nil {
		greeting.Flags |= FlagKeys
	}
	if err := c.write(greeting, nil); err != nil {
		return err
	}

	h, body, err := c.proven()
	if err != nil {
		return err
	}
	if h.Type != FrameHello && h.Type != FrameAnnounce && h.Type != FrameFetch {
		return fmt.Errorf("%v where a hello is expected", h.Type)
	}
	hello, err := parseHello(body)
	if err != nil {
		return err
	}

	if s.o.Admit != nil && !c.keyed {
		if err := s.o.Admit(reach.HostOf(c.conn.RemoteAddr())); err != nil {
			s.audit(c.conn.RemoteAddr(), hello.ID, err.Error(), sharedkey.Fix)
			c.refuse(err.Error())
			return nil
		}
	}
	peer := side{hello, h.Group}
	s.noteAddress(c, peer)
	if h.Type == FrameFetch && (c.keyed || s.isPeer(c, peer.ID)) {
		return s.serveFetch(c, h, peer)
	}
	if !s.awaitOpen(ctx) {
		return nil // it will dial again
	}
	stranger, err := s.isStranger(ctx, c, peer)
	if err != nil {
		return err
	}
	if stranger {
		s.audit(c.conn.RemoteAddr(), peer.ID, strangerWhy, strangerFix)
		c.refuse(strangerWhy + ": " + strangerFix)
		return nil
	}

	if h.Type == FrameFetch {
		return s.serveFetch(c, h, peer)
	}

	// From here on housekeeping checks by heartbeats whether the peer is alive.
	if err := c.conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	known()
	return s.meet(ctx, c, h, peer)
}

// meet answers the handshake of a peer. From both logs it decides which node leads, and where the log of the slave has
// to continue.
func (s *Service) meet(ctx context.Context, c *peerConn, h Header, peer side) error {
	if h.Type == FrameHello && peer.Pair == nil {
		c.refuse(version.TooOld(peer.ID))
		return errors.New(version.TooOld(peer.ID))
	}
	if h.Type == FrameHello && !peer.Batches && s.HasInnerBatches() {
		c.refuse(version.NoBatches(peer.ID))
		return errors.New(version.NoBatches(peer.ID))
	}
	// A peer with a newer epoch ends the start-up wait at once: this node will follow. All others wait for its end.
	if h.Type == FrameHello && peer.Epochs.Last() <= s.epochs.Load().Last() {
		if err := s.reportAndWait(ctx, peer); err != nil {
			return err
		}
	}

	c.pair.peer = peer.Hello
	defer s.connectionEnded(c)
	rules, err := s.contest(c, h, peer)
	if err != nil {
		c.refuse(err.Error())
		return err
	}
	own, err := s.hello(ctx)
	if err != nil {
		return err
	}
	own.Pair = rules
	s.mu.Lock()
	me := side{own, s.rec.Group}
	mode := s.mode
	s.mu.Unlock()

	got := decide(me, peer)
	w := Welcome{
		Hello:     own,
		Do:        got.Do,
		Pos:       got.Pos,
		Mode:      mode.String(),
		Durable:   (mode == replication.Sync || rules != nil) && s.o.Engine.Flush == engine.SyncFlush,
		Heartbeat: s.o.Heartbeat.Milliseconds(),
	}

	is := s.Role()
	elect := rules != nil && rules.Phase == failover.Elect
	switch {
	case elect:
		is = replication.Leader
	case h.Type == FrameHello && rules == nil && is == replication.Leader && s.state().Rules && got.Refuse == "":
		return nil // it has begun to lead meanwhile, and a welcome without the rules would end the partnership
	}
	switch {
	case got.Refuse != "": // below
	case got.Demote && is != replication.Follower && !c.mayReplace():
		got = refuse("stop that broker; or, to let it take over, name its host in anonymousAdminFrom here",
			"%s has a newer epoch, but its host may not change the master %s", peer.ID, me.ID)
	// The peer has a newer leader than this node.
	case got.Demote && is != replication.Follower:
		newer := role.Master{Epoch: peer.Epochs.Last(), Listen: peer.Leader, Client: peer.LeaderClient}
		if err := s.step(role.Superseded{By: newer}); err != nil {
			return err
		}
		if peer.Epochs.newest().By == me.ID {
			s.forgotEpoch(me, peer)
		}
		w.Do = StepNone
		return c.writeJSON(FrameWelcome, w)
	// A promoted slave announces itself.
	case h.Type == FrameAnnounce && is != replication.Follower:
		got = refuse("make one of them a slave",
			"%s announces epoch %d, %s leads in epoch %d: two masters of one name",
			peer.ID, peer.Epochs.Last(), me.ID, me.Epochs.Last())
	case h.Type == FrameAnnounce:
		if peer.Epochs.Last() >= me.Epochs.Last() {
			s.Follow(peer.Leader, peer.LeaderClient)
		}
		w.Do = StepNone
		return c.writeJSON(FrameWelcome, w)
	case is == replication.Follower:
		if got.Demote && peer.Epochs.newest().By == me.ID && !s.hasPartner() {
			// This node stopped leading before its last start.
			s.forgotEpoch(me, peer)
		}
		w.Do = StepRedirect
		return c.writeJSON(FrameWelcome, w)
	case is == replication.ReadOnly && s.lookout.rival.Load() != nil:
		got = refuse("see the health of that broker", "%s waits for another master", me.ID)
	case got.Ahead && is == replication.Leader:
		got = refuse(aheadFix(me, peer),
			"%s holds the log up to %d, %s, its master in the same epoch %d, up to %d: "+
				"the master has lost what comes after, and the slave's log is not truncated",
			peer.ID, peer.End, me.ID, me.Epochs.Last(), me.End)
	}

	// Equal epochs do not prove equal logs: a directory may have been copied or restored. The checksum over the end of the
	// peer's log finds most of that. Fillers stand for records that the peer may have.
	if got.Refuse == "" && got.Do == StepStream && peer.CheckLen > 0 {
		if from := peer.End - int64(peer.CheckLen); from >= me.Min {
			sum, err := s.checksum(ctx, from, peer.End)
			if err != nil {
				return err
			}
			if sum != peer.CheckCRC && !s.EndsFilled(from, peer.End) {
				got = refuse(whoseCopy(me, peer),
					"the logs of %s and %s differ before %d though their epochs agree: one is not a copy of the other",
					peer.ID, me.ID, peer.End)
			}
		}
	}

	if got.Refuse != "" {
		s.audit(c.conn.RemoteAddr(), peer.ID, got.Refuse, got.Fix)
		c.refuse(got.refusal())
		return nil
	}
	s.met(ctx, c, peer.ID)
	if is == replication.ReadOnly {
		return s.reconcile(ctx, c, w, peer, got)
	}

	if err := c.writeJSON(FrameWelcome, w); err != nil {
		return err
	}
	if w.Do != StepStream {
		return nil
	}
	c.pair.beats.Store(rules != nil)
	s.startHeartbeat(c)
	if elect {
		if err := s.awaitConfirmation(c); err != nil {
			return err
		}
	}
	if err := s.sendQueueOffsets(c); err != nil {
		return err
	}
	return s.replicate(ctx, c, peer, w.Pos)
}

// forgotEpoch reports that this node, which has stopped leading, has led in an epoch that only the peer has on record.
func (s *Service) forgotEpoch(me, peer side) {
	what := fmt.Sprintf("%s holds the log up to %d, in epoch %d in which %s led and of which it knows nothing: "+
		"an older copy of its directory was put back, and it takes no messages",
		peer.ID, peer.End, peer.Epochs.Last(), me.ID)
	fix := fmt.Sprintf("promote %s (mqadmin promote -b %s): this node follows it then", peer.ID, peer.Client)

	why := what + ": " + fix
	s.mu.Lock()
	news := s.why != why
	s.why = why
	s.mu.Unlock()
	s.audit(nil, peer.ID, what, fix)
	if news {
		s.changed()
	}
}

// logLostSlave logs that messages have one copy less from now on, unless this node is stopping.
func (s *Service) logLostSlave(ctx context.Context, key string, who any) {
	if ctx.Err() != nil || s.Role() == replication.Follower {
		return
	}

	left := 0
	for _, p := range s.transfer.peers() {
		if p.Quiet >= 0 {
			left++
		}
	}
	s.o.Logger.Warn("slave lost: start it again", key, who, "slaves left", left)
}

// replicate streams to a slave from pos on, and takes its acks, until the connection ends.
func (s *Service) replicate(ctx context.Context, c *peerConn, peer side, pos int64) error {
	c.sent.Store(pos)
	var r *replica
	var old *peerConn
	connect := func() {
		r, old = s.transfer.connected(peer.ID, c, func(r *replica) {
			r.written = pos
			r.client = peer.Client
			r.addr = peer.Listen
			r.batches = peer.Batches
		})
	}
	if err := s.noteSlave(c, &peer.Hello, connect); err != nil {
		return err
	}
	if old != nil {
		s.o.Logger.Warn("a slave has connected again: its older connection is closed, both count once",
			"id", peer.ID, "fix", "if this repeats, two nodes have one id")
		old.close()
	}

	c.serves(r, false)
	defer s.logLostSlave(ctx, "id", peer.ID)
	defer s.transfer.disconnected(r, c)
	defer s.noteLeft(c, peer.ID)
	s.o.Logger.Info("slave attached", "id", peer.ID, "from", pos, "behind", s.Written()-pos)

	g := run.New(ctx, "ha/slave")
	defer func() {
		c.close()
		g.Cancel()
		_ = g.Wait() // the reader has seen the same error
	}()

	writers := map[string]func(context.Context) error{
		"sender": func(ctx context.Context) error {
			return s.send(ctx, c, pos)
		},
		"confirm": func(ctx context.Context) error {
			return s.sendConfirm(ctx, c)
		},
		"meta": func(ctx context.Context) error {
			return s.sendMeta(ctx, c)
		},
	}
	// A writer that ends closes the connection. That ends takeAcks, and with it the other writers.
	for name, f := range writers {
		g.Go(name, func(ctx context.Context) error {
			defer c.close()
			return f(ctx)
		})
	}
	return s.takeAcks(c)
}

// takeAcks reads acks. An ack beyond what was sent does not come from a slave of this log.
func (s *Service) takeAcks(c *peerConn) error {
	c.limit = FramePair.maxBody()
	for {
		h, body, err := c.read()
		if err != nil {
			return err
		}
		switch {
		case h.Type == FramePair:
			if err := s.receivePair(c, body); err != nil {
				return err
			}
			continue
		case h.Type != FrameAck:
			return fmt.Errorf("%v where an ack is expected", h.Type)
		case h.Group != s.transfer.group.Load() || h.Epoch != s.epochs.Load().Last():
			return fmt.Errorf("ack for group %016x, epoch %d; this is %016x, %d",
				h.Group, h.Epoch, s.transfer.group.Load(), s.epochs.Load().Last())
		case h.Pos > c.sent.Load() || h.Confirm > h.Pos || h.End > c.metaSent.Load():
			return fmt.Errorf("ack of %d written, %d durable, %d documents; sent were %d and %d: forged",
				h.Pos, h.Confirm, h.End, c.sent.Load(), c.metaSent.Load())
		}

		c.stamp.Store(uint32(h.Flags))
		c.acked.Store(h.Pos)
		c.times.acked(&s.hops, h.Pos, h.Confirm)
		watermark.Inline(&s.transfer.log.mark, func() {
			s.transfer.acked(c.replica, c, h.Pos, h.Confirm, h.End)
		})
	}
}

// send streams the log from pos on. Appends wake it.
func (s *Service) send(ctx context.Context, c *peerConn, pos int64) error {
	for {
		if err := s.WaitRaw(ctx, pos, engine.UptoWritten); err != nil {
			return err
		}

		// A frame has bytes of one epoch only.
		limit := int64(MaxDataBytes)
		_, next := s.epochs.Load().At(pos)
		if next-pos < limit {
			limit = next - pos
		}
		r, err := s.readVerified(ctx, pos, int(limit), engine.UptoWritten)
		if err != nil {
			return err
		}
		if !c.pair.peer.Batches && s.HasInnerBatches() { // it has attached at the same moment as the first one came
			r.Release()
			return errors.New(version.NoBatches(c.pair.peer.ID))
		}
		n := len(r.Bytes)
		behind := r.Cold
		if err := s.pace.take(ctx, n); err != nil {
			r.Release()
			return err
		}

		end := pos + int64(n)
		began := s.hops.now()
		c.writing.Lock()
		c.sent.Store(end) // under the lock, so that no heartbeat names this position before its bytes are sent
		c.times.add(end, began)
		err = c.writeData(c.dataHeader(pos), r)
		c.writing.Unlock()
		r.Release()
		if err != nil {
			return err
		}

		s.hops.Send.Add(s.hops.since(began))
		if behind {
			background.Yield()
		}
		c.replica.bytesOut.Add(int64(n))
		pos = end
	}
}

// sendConfirm sends the confirmed position when there are no log bytes to send it with.
func (s *Service) sendConfirm(ctx context.Context, c *peerConn) error {
	t := time.NewTimer(confirmDelay)
	defer t.Stop()
	for {
		if err := s.WaitVisible(ctx, c.confirmed.Load()+1); err != nil {
			return err
		}
		t.Reset(confirmDelay)
		select {
		case <-t.C:
		case <-ctx.Done():
			return nil
		}

		c.writing.Lock()
		var err error
		if c.confirmed.Load() < s.Visible() {
			h := c.dataHeader(c.sent.Load())
			err = c.writeLocked(h, nil)
		}
		c.writing.Unlock()
		if err != nil {
			return err
		}
	}
}

// sendMeta sends the slave all documents, and then each new one as it is saved.
func (s *Service) sendMeta(ctx context.Context, c *peerConn) error {
	var seq int64
	var body []byte
	for {
		if err := s.docs.mark.Wait(ctx, seq+1); err != nil {
			return err
		}
		for _, d := range s.docs.since(seq) {
			seq = d.seq
			// Store the number before the write: takeAcks refuses an ack of a document that was not sent.
			c.metaSent.Store(seq)
			if len(d.doc) > MaxMetaBytes {
				s.o.Logger.Error("a metadata table is too large for the slaves: they keep what they have of it",
					"table", d.name, "bytes", len(d.doc), "limit", MaxMetaBytes)
				continue
			}

			body = appendMeta(body[:0], d.name, d.doc)
			h := Header{
				Type:  FrameMeta,
				Group: s.transfer.group.Load(),
				Epoch: s.epochs.Load().Last(),
				Pos:   c.sent.Load(),
				End:   seq,
			}
			if err := c.write(h, body); err != nil {
				return err
			}
		}
	}
}

// reconcile compares logs with a slave while this node is read-only, and fetches the bytes that this node has lost.
// Once enough slaves have been compared, this node leads.
func (s *Service) reconcile(
	ctx context.Context,
	c *peerConn,
	w Welcome,
	peer side,
	got outcome,
) error {
	if got.Ahead {
		w.Do = StepPull
		w.Pos = got.Pos
	}
	if err := c.writeJSON(FrameWelcome, w); err != nil {
		return err
	}
	if got.Ahead {
		if err := s.pull(ctx, c, peer, got.Pos); err != nil {
			return fmt.Errorf("pull from %s: %w", peer.ID, err)
		}
	} else if w.Do != StepStream {
		return nil // it will come again
	}

	s.mu.Lock()
	s.compared[peer.ID] = true
	n := 0
	for _, id := range s.rec.Replicas {
		if s.compared[id] {
			n++
		}
	}

	// Once so many have reported, at least one of them had every acknowledged message.
	enough := n >= s.rec.mustHear(s.o.InSyncReplicas)
	s.mu.Unlock()
	if s.Role() != replication.ReadOnly || !enough {
		return nil
	}
	s.o.Logger.Info("the slaves have reported: this log has every message that they have", "end", s.Written())
	s.reportLostEnd(s.Written())
	return s.step(role.Restored{})
}

// pull copies the peer's log from pos on, and verifies it. pos is the end of this log, or a later position. In that
// case the bytes between have expired, and this log begins at pos.
func (s *Service) pull(ctx context.Context, c *peerConn, peer side, pos int64) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.Role() != replication.ReadOnly {
		return errors.New("the node is read-only no more")
	}

	s.mu.Lock()
	group := s.rec.Group // transfer.group is set only when this node leads or follows
	s.mu.Unlock()
	if end := s.Written(); pos > end {
		s.o.Logger.Warn("the slave no longer has the messages that this log lost: "+
			"this log is emptied and filled by the slave",
			"ends", end, "begins", pos, "slave", peer.ID)
		if err := s.Restart(ctx, pos); err != nil {
			return err
		}
	}

	c.limit = MaxDataBytes
	began := s.Written()
	for s.Written() < peer.End {
		h, body, err := c.read()
		if err != nil {
			return err
		}
		ours := h.Type == FrameData && h.Group == group
		if !ours || h.Pos != s.Written() || h.Pos+int64(h.Len) > peer.End {
			return fmt.Errorf("%v of group %016x at %d; the log ends at %d", h.Type, h.Group, h.Pos, s.Written())
		}
		if err := s.writeVerified(ctx, c, body); err != nil {
			return err
		}
	}

	end, err := s.WholeEnd(ctx)
	if err != nil {
		return err
	}
	if end < s.Written() {
		if err := s.Retract(ctx, end); err != nil {
			return err
		}
	}
	s.o.Logger.Info("messages that this log had lost were fetched from a slave",
		"from", peer.ID, "pos", began, "bytes", end-began)
	return s.Flush(ctx)
}

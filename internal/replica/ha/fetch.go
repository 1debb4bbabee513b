package ha

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/base/config"
	"rmq/internal/base/run"
)

// Repairs. A node that finds corruption in its log reads the same range from its peers, in either direction, on a
// connection of its own. The peer answers from its files, also while its store is opening: both may be corrupt.

// knownPeer is a node that has a copy of this log.
type knownPeer struct {
	ID     string `json:"id"`
	Addr   string `json:"addr"`             // its replication port; "": not known yet
	Client string `json:"client,omitempty"` // where clients reach it
	Host   string `json:"host,omitempty"`   // the address from which it was seen
	// Until is the position from which on it has nothing; 0: not known. Without it a slave that was given up long ago
	// would hold up every repair.
	Until int64 `json:"until,omitempty"`
}

// mayHave reports whether p may have the byte at pos.
func (p knownPeer) mayHave(pos int64) bool {
	return p.Until == 0 || pos < p.Until
}

// addEarlierSlaves makes peers of the slaves in a file of a release up to 0.3, which has only their ids.
func (r *record) addEarlierSlaves() {
	if r.Seq > 0 || len(r.Peers) > 0 || r.Role == roleFollower {
		return
	}
	for _, id := range r.Slaves {
		r.Peers = append(r.Peers, knownPeer{ID: id})
	}
}

// noteAddress completes such a peer at its first hello. That cannot wait for the store, which may wait for a repair.
func (s *Service) noteAddress(c *peerConn, peer side) {
	admitted := c.keyed || s.knows(c, peer)
	s.mu.Lock()
	defer s.mu.Unlock()
	unaddressed := func(p knownPeer) bool { return p.ID == peer.ID && p.Addr == "" }
	if admitted && peer.Listen != "" && slices.ContainsFunc(s.rec.Peers, unaddressed) {
		s.rec.Peers = s.withPeer(s.rec.Peers, c, &peer.Hello)
	}
}

// withPeer returns peers with the other side of c, which h describes, as one that may have all of the log.
func (s *Service) withPeer(peers []knownPeer, c *peerConn, h *Hello) []knownPeer {
	host, _ := s.stockPeer(c.conn.RemoteAddr())
	p := knownPeer{ID: h.ID, Addr: h.Listen, Client: h.Client, Host: host}
	if slices.Contains(peers, p) {
		return peers
	}
	others := slices.DeleteFunc(slices.Clone(peers), func(o knownPeer) bool {
		return o.ID == p.ID || o.Addr == p.Addr
	})
	return append(others[max(0, len(others)-maxSlaves+1):], p)
}

// peersUntil returns the peers of a log that goes on without them at end. It leaves out those whose part has expired.
// The caller holds mu.
func (s *Service) peersUntil(end int64) (peers []knownPeer) {
	for _, p := range s.rec.Peers {
		p.Until = min(cmp.Or(s.left[p.ID], p.Until, end), end)
		if p.Until > s.Min() {
			peers = append(peers, p)
		}
	}
	return peers
}

// replicas is the engine's Options.Replicas.
func (s *Service) replicas() (all []engine.Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasMaster := false
	for _, p := range s.rec.Peers {
		p.Until = cmp.Or(s.left[p.ID], p.Until)
		l := &peerLog{s: s, peer: p, addrs: []string{p.Addr}}
		if p.Addr != "" && p.Addr == s.rec.Leader {
			hasMaster = true
			l.addrs = s.masterAddrs()
		}
		all = append(all, l)
	}
	switch {
	case s.mStock && s.mClient != "":
		all = append(all, &peerLog{s: s, peer: knownPeer{ID: s.mClient, Client: s.mClient}})
	case !hasMaster && s.rec.Leader != "" && s.rec.Role != roleLeader:
		// An earlier release has written the epoch file.
		p := knownPeer{ID: s.rec.Leader, Addr: s.rec.Leader, Client: s.rec.Client}
		all = append(all, &peerLog{s: s, peer: p, addrs: s.masterAddrs()})
	}
	return all
}

// masterAddrs returns the address that the last master has named, and the configured one if that is another: the
// master may be behind a NAT, or have moved. The caller holds mu.
func (s *Service) masterAddrs() []string {
	if s.master == "" || s.master == s.rec.Leader {
		return []string{s.rec.Leader}
	}
	return []string{s.master, s.rec.Leader}
}

// peerLog is the log of a peer, as an [engine.Replica] and [engine.History].
type peerLog struct {
	s      *Service
	peer   knownPeer
	addrs  []string // of its replication port
	shared int64
}

func (l *peerLog) Name() string { return l.peer.ID }

func (l *peerLog) Shared() int64 { return l.shared }

var errNoFetch = errors.New("it runs Apache's broker, and cannot be asked for bytes of its log")

func (l *peerLog) ReadAt(ctx context.Context, pos int64, n int) ([]byte, error) {
	if !l.peer.mayHave(pos) {
		return nil, nil
	}
	err := errNoFetch
	for _, addr := range l.addrs {
		var b []byte
		if b, err = l.fetch(ctx, addr, pos, n); err == nil {
			return b, nil
		}
	}
	if n == 0 || l.s.o.Lookup == nil || l.peer.Client == "" || !errors.Is(err, errNoFetch) {
		return nil, err
	}

	// Any broker gives out a record by its position.
	var b []byte
	for len(b) < n {
		rec, err := l.s.o.Lookup(ctx, l.peer.Client, pos+int64(len(b)))
		if err != nil || len(rec) == 0 {
			return b, err
		}
		b = append(b, rec...)
	}
	return b[:n], nil
}

// fetch reads from the peer's replication port.
func (l *peerLog) fetch(ctx context.Context, addr string, pos int64, n int) ([]byte, error) {
	if addr == "" {
		return nil, errors.New("it has not connected since the upgrade of this node")
	}
	var b []byte
	group := l.s.recordedGroup()
	err := l.s.askPeer(ctx, addr, pos, n, func(c *peerConn, h Header, w Welcome) (err error) {
		if h.Group != group {
			return nil // it has another log by now
		}
		l.shared = forkPoint(l.s.identity().Epochs, math.MaxInt64, w.Epochs, math.MaxInt64)
		_, b, err = c.expect(FrameData)
		return err
	})
	return b, err
}

func (s *Service) recordedGroup() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rec.Group
}

// askPeer requests n bytes at pos from the node at addr, and calls read with its welcome.
func (s *Service) askPeer(ctx context.Context, addr string, pos int64, n int, read func(*peerConn, Header, Welcome) error) error {
	conn, err := s.o.Dial(ctx, addr)
	if err != nil {
		return err
	}
	c := newPeerConn(s, conn)
	defer c.close()
	stop := context.AfterFunc(ctx, c.close)
	defer stop()

	if _, err := c.greet(); err != nil {
		return err
	}

	// The users may be the very thing that waits for this repair.
	now, cancel := context.WithCancel(ctx)
	cancel()
	me := s.identity()
	me.Users, _ = s.users(now)
	if n == 0 {
		me.Listen = s.o.Advertise
	}
	h := c.header(FrameFetch)
	h.Pos, h.End = pos, pos+int64(n)
	if err := c.writeJSONWith(h, me); err != nil {
		return err
	}

	answer, body, err := c.expect(FrameWelcome)
	if err != nil {
		return err
	}
	w, err := parseWelcome(body)
	if err != nil {
		return err
	}
	return read(c, answer, w)
}

// greet opens a connection that this node has dialled, up to the proof of the keys.
func (c *peerConn) greet() (Header, error) {
	if _, err := c.conn.Write(ownPreamble[:]); err != nil {
		return Header{}, err
	}
	// A master of Apache, or another program on this port, greets in another way.
	greeting, _, err := c.read()
	if err != nil || greeting.Type != FrameGreeting {
		return Header{}, errors.Join(err, ErrNotOurs)
	}
	return greeting, c.prove(greeting)
}

// expect reads a frame of one type.
func (c *peerConn) expect(t FrameType) (Header, []byte, error) {
	h, body, err := c.read()
	switch {
	case err != nil:
	case h.Type == FrameRefuse:
		err = fmt.Errorf("it rejects the request: %s", body)
	case h.Type != t:
		err = fmt.Errorf("%v where %v is expected", h.Type, t)
	}
	return h, body, err
}

// identity is the part of a hello that needs no open store.
func (s *Service) identity() Hello {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Hello{
		ID:           s.o.ID,
		Incarnation:  s.incarnation,
		Cluster:      s.o.Cluster,
		SegmentBytes: s.o.Engine.SegmentBytes,
		Epochs:       s.rec.Epochs,
	}
}

// serveFetch answers the request h of a peer that is admitted.
func (s *Service) serveFetch(c *peerConn, h Header, peer side) error {
	me := s.identity()
	if !config.SameName(peer.Cluster, me.Cluster) {
		c.refuse(fmt.Sprintf("%s is of cluster %q, %s of %q", peer.ID, peer.Cluster, me.ID, me.Cluster))
		return nil
	}
	if h.End < h.Pos || h.End-h.Pos > MaxDataBytes {
		return fmt.Errorf("fetch of %d to %d: at most %d bytes", h.Pos, h.End, MaxDataBytes)
	}
	b, err := engine.ReadSegments(s.o.Engine, h.Pos, int(h.End-h.Pos))
	if err != nil {
		c.refuse(err.Error())
		return nil // the peer logs it
	}

	if err := c.conn.SetDeadline(time.Now().Add(handshakeTime)); err != nil {
		return err
	}
	if s.isOpen() {
		s.lookout.respond(c, &peer, &me)
	}
	if err := c.writeJSON(FrameWelcome, Welcome{Hello: me, Do: StepNone}); err != nil {
		return err
	}
	data := c.header(FrameData)
	if data.Group != peer.Group {
		return nil
	}
	data.Pos = h.Pos
	// Zeros may come from a failing disk. A response without bytes proves that this log does not have the range.
	if s.isOpen() && (h.Pos >= s.Written() || h.End <= s.Begin()) && len(bytes.Trim(b, "\x00")) == 0 {
		b = nil
	}
	return c.write(data, b)
}

// isPeer reports whether c comes from the host of a node that has a copy of this log.
func (s *Service) isPeer(c *peerConn, id string) bool {
	host, _ := s.stockPeer(c.conn.RemoteAddr())
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.rec.Peers, func(p knownPeer) bool {
		return p.ID == id && p.Host == host
	})
}

// awaitOpen waits a moment for the store, and reports whether it is open. Until then only fetches are served.
func (s *Service) awaitOpen(ctx context.Context) bool {
	t := time.NewTimer(greetingTime)
	defer t.Stop()
	select {
	case <-s.opened:
		return true
	case <-t.C:
	case <-ctx.Done():
	}
	return false
}

// isOpen reports whether s.Store is set.
func (s *Service) isOpen() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

// readVerified is [engine.Store.BorrowVerified] for a stream, which waits for a repair instead of failing.
func (s *Service) readVerified(ctx context.Context, pos int64, n int, upto engine.Upto) (*engine.RawResult, error) {
	read := s.BorrowVerified
	if s.pace.perSecond > 0 {
		read = s.ReadVerified // borrowed bytes might be unmapped during the wait for their turn
	}
	for {
		r, err := read(ctx, pos, n, upto)
		if !errors.Is(err, engine.ErrRepairing) || !run.Sleep(ctx, announcePeriod, nil) {
			return r, err
		}
	}
}

// writeVerified appends bytes of the peer's log unless they are corrupt. If a corrupt record has begun in earlier
// bytes, those are removed again. The caller holds applying.
func (s *Service) writeVerified(ctx context.Context, c *peerConn, b []byte) (err error) {
	if c.verifier == nil {
		if c.verifier, err = s.NewVerifier(ctx); err != nil {
			return err
		}
	}
	if err = c.verifier.Feed(b); err == nil {
		return s.WriteRaw(ctx, s.Written(), b)
	}
	bad, ok := errors.AsType[*engine.CorruptionError](err)
	if !ok {
		return err
	}
	if s.logged.Due(fmt.Sprint("corrupt ", bad.Offset)) {
		s.o.Logger.Error("corruption: a peer sends a damaged record: this node takes nothing from there on",
			"peer", c.conn.RemoteAddr(), "pos", bad.Offset, "err", bad.Err,
			"fix", "upgrade the peer, which then repairs its log, or run this release's 'mqadmin store repair' there")
	}
	if bad.Offset < s.Written() {
		err = errors.Join(err, s.Retract(ctx, bad.Offset))
	}
	return err
}

// reportLostEnd names what corruption has taken after end, once the peers are known to have no more of the log.
func (s *Service) reportLostEnd(end int64) {
	if d := s.Recovery().Dropped; d != nil && !d.PowerCut && end < d.To {
		s.o.Logger.Error("corruption: no slave has the damaged end of the log: the messages in this range are lost",
			"from", end, "to", d.To)
	}
}

// noteDropped saves that this log loses an end that may have been acknowledged. The node does not lead before the peers
// that may have it have reported.
func (s *Service) noteDropped(d engine.Dropped) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec := s.rec
	rec.Replicas = slices.Clone(rec.Replicas)
	for _, p := range rec.Peers {
		if p.mayHave(d.From) && !slices.Contains(rec.Replicas, p.ID) {
			rec.Replicas = append(rec.Replicas, p.ID)
			rec.Copies = 2 // any one of them may be the only one with the messages
		}
	}
	if len(rec.Replicas) == 0 {
		return nil
	}
	rec.Lost = true
	return s.saveLocked(rec)
}

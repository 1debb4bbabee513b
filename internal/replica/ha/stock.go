package ha

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"rmq/engine"
	"rmq/internal/base/run"
	"rmq/internal/base/version"
	"rmq/replication"
)

// serveStock speaks the stock wire with a slave whose first report is first.
func (s *Service) serveStock(
	ctx context.Context,
	c *peerConn,
	first [stockReportBytes]byte,
	known func(),
) error {
	host, admitted := s.stockPeer(c.conn.RemoteAddr())
	end := int64(binary.BigEndian.Uint64(first[:]))
	if admitted {
		// A slave that is refused now would retry only after seconds.
		if err := s.awaitStart(ctx); err != nil {
			return err
		}
	}

	refused := func(what, fix string) error {
		s.audit(c.conn.RemoteAddr(), "stock "+host, what, fix)
		return nil
	}
	switch {
	case !admitted:
		return refused("it speaks Apache's HA wire and is not admitted",
			"name its address in haStockPeers if it is a slave of yours")
	case s.Role() != replication.Leader:
		return refused("this node does not lead", "point the slave's haMasterAddress at the master")
	case s.HasInnerBatches():
		return refused("this log has had inner batches (queue.type=BatchCQ)", "replace it with a slave of rmq")
	case end < 0 || end > s.Written():
		return refused(fmt.Sprintf("it reports a log up to %d, this one ends at %d", end, s.Written()),
			"it is not a copy of this log, or is ahead of it: "+
				"if this node came back with an older directory keep the slave's store, "+
				"which has what is missing here; else move that away to fill it from here")
	case end > 0 && end < s.Min():
		return refused(fmt.Sprintf("it reports a log up to %d, this one begins at %d", end, s.Min()),
			"move its store away to fill it from here")
	}

	known()
	if err := c.conn.SetDeadline(time.Time{}); err != nil {
		return err
	}

	// An empty slave reports 0, and gets the log from its oldest byte.
	pos := end
	if end == 0 {
		pos = s.Min()
	}
	c.sent.Store(pos)
	r, old := s.transfer.connected("stock "+host, c, func(r *replica) {
		r.stock = true
		r.written = end
		r.addr = c.conn.RemoteAddr().String()
	})
	if old != nil {
		old.close()
	}

	c.serves(r, true)
	defer s.logLostSlave(ctx, "remote", c.conn.RemoteAddr())
	defer s.transfer.disconnected(r, c)
	s.o.Logger.Info("Apache slave attached", "remote", c.conn.RemoteAddr(), "from", pos)
	if !s.transfer.promises(r) {
		s.o.Logger.Warn("an Apache slave does not say what it has synced: "+
			"under SYNC_FLUSH and SYNC_MASTER its acks do not count, and it is no copy",
			"remote", c.conn.RemoteAddr(), "fix", "remove flushDiskType")
	}

	g := run.New(ctx, "ha/stock slave")
	defer func() {
		c.close()
		g.Cancel()
		_ = g.Wait() // the reader has seen the same error
	}()
	g.Go("sender", func(ctx context.Context) error {
		defer c.close()
		return s.sendStock(ctx, c, pos)
	})
	return s.takeReports(c, end)
}

// takeReports reads the positions that a stock slave reports. Of several that have arrived, the newest counts.
func (s *Service) takeReports(c *peerConn, last int64) error {
	var b [stockReportBytes]byte
	for {
		if _, err := io.ReadFull(c.br, b[:]); err != nil {
			return err
		}
		c.heard.Store(s.hops.now())
		if c.br.Buffered() >= stockReportBytes {
			continue
		}

		end := int64(binary.BigEndian.Uint64(b[:]))
		if end < 0 || end > c.sent.Load() || end < last {
			return fmt.Errorf("report of %d after %d; sent was up to %d: forged, or not a copy",
				end, last, c.sent.Load())
		}
		last = end
		c.times.acked(&s.hops, end, 0)
		s.transfer.acked(c.replica, c, end, 0, 0)
	}
}

// sendStock streams the log from pos on in Apache's frames. It sends only bytes that are on this node's disk, because
// that wire cannot bring back what a power cut takes here. So the slave is never ahead, and what it acks is not lost
// with it.
func (s *Service) sendStock(ctx context.Context, c *peerConn, pos int64) error {
	for {
		if err := s.WaitRaw(ctx, pos, engine.UptoWritten); err != nil {
			return err
		}
		if s.Flushed() <= pos {
			// The slave waits for this message: do not leave it to the next periodic flush.
			if err := s.Flush(ctx); err != nil {
				return err
			}
		}

		r, err := s.readVerified(ctx, pos, s.o.StockBatch, engine.UptoFlushed)
		if err != nil {
			return err
		}
		if s.HasInnerBatches() { // it has attached at the same moment as the first one came
			r.Release()
			return errors.New(version.NoBatches(c.replica.id))
		}
		n := len(r.Bytes)
		if err := s.pace.take(ctx, n); err != nil {
			r.Release()
			return err
		}

		end := pos + int64(n)
		c.writing.Lock()
		c.sent.Store(end)
		c.times.add(end, s.hops.now())
		head := appendStockHeader(c.head[:0], pos, n)
		err = c.writeRaw(head, r.Bytes, r)
		c.writing.Unlock()
		r.Release()
		if err != nil {
			return err
		}
		pos = end
		c.replica.bytesOut.Add(int64(n))
	}
}

// stockPeer reports whether haStockPeers admits a node of Apache at an address.
func (s *Service) stockPeer(remote net.Addr) (host string, ok bool) {
	ap, err := netip.ParseAddrPort(remote.String())
	if err != nil {
		return remote.String(), false
	}
	addr := ap.Addr().Unmap()
	return addr.String(), s.admits(addr)
}

// admits reports whether haStockPeers covers addr.
func (s *Service) admits(addr netip.Addr) bool {
	return slices.ContainsFunc(s.stockPeers, func(p netip.Prefix) bool {
		return p.Contains(addr)
	})
}

// followStock follows an Apache master: c has sent -1, and no greeting has come.
func (s *Service) followStock(ctx context.Context, c *peerConn) error {
	s.o.Logger.Info("no greeting: taken for an Apache master", "remote", c.conn.RemoteAddr(), "from", s.Written())
	if err := c.conn.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	s.mu.Lock()
	s.mClientSent = false
	// Silence may come from a slow master of ours, whose tables must not replace those in a log of ours.
	s.mOld = s.mOld || s.rec.Group == 0
	s.mu.Unlock()

	var mu sync.Mutex // both goroutines report
	report := func() error {
		mu.Lock()
		defer mu.Unlock()
		_, err := c.conn.Write(stockReport(s.Written()))
		return err
	}
	if err := report(); err != nil {
		return err
	}

	g := run.New(ctx, "ha/follow stock")
	defer func() {
		c.close()
		g.Cancel()
		_ = g.Wait() // the reader has seen the same error
	}()
	// A master of Apache closes a connection on which no report comes.
	g.Go("reports", func(ctx context.Context) error {
		tick := time.NewTicker(s.o.StockBeat)
		defer tick.Stop()
		defer c.close()
		for {
			select {
			case <-tick.C:
				if err := report(); err != nil {
					return err
				}
			case <-ctx.Done():
				return nil
			}
		}
	})

	var head [stockHeaderBytes]byte
	for {
		if _, err := io.ReadFull(c.br, head[:]); err != nil {
			return err
		}
		if binary.BigEndian.Uint32(head[:]) == frameMagic {
			return fmt.Errorf("its greeting took longer than %v: the master or the link is slow", greetingTime)
		}
		pos, n, err := parseStockHeader(head[:])
		if err != nil {
			return err
		}
		c.heard.Store(s.hops.now())
		s.mu.Lock()
		s.mOld = true
		s.mStock = true
		s.mu.Unlock()

		body, err := c.readBody(n)
		if err != nil {
			return err
		}
		if err := s.applyStock(ctx, c, pos, body); err != nil {
			return err
		}
		if n > 0 {
			if err := report(); err != nil {
				return err
			}
		}
	}
}

// applyStock writes log bytes of an Apache master; readers see what has come.
func (s *Service) applyStock(ctx context.Context, c *peerConn, pos int64, body []byte) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.Role() != replication.Follower {
		return errAgain
	}

	end := s.Written()
	// An empty log begins wherever the master's first bytes are.
	if end == s.Min() && pos != end && len(body) > 0 {
		if err := s.Restart(ctx, pos); err != nil {
			return err
		}
		end = pos
	}
	if pos != end && end > 0 {
		return fmt.Errorf("the Apache master is at %d, this log ends at %d: it is not a copy, or is ahead; "+
			"move its directory away to fill it from the master", pos, end)
	}

	s.mu.Lock()
	s.lastSeen = lastSeen{
		end: pos + int64(len(body)),
		at:  time.Now(),
	}
	s.mu.Unlock()
	if len(body) == 0 {
		return nil
	}
	if err := s.writeVerified(ctx, c, body); err != nil {
		return err
	}
	s.SetConfirm(s.Written())
	return nil
}

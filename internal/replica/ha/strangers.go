package ha

import (
	"context"
	"crypto/subtle"
	"net"
	"net/netip"
	"slices"

	"rmq/internal/server/reach"
)

// Without keys the log has the passwords of users in plain text. So once there are users, a peer that proves no key is
// admitted only if one of these holds:
//
//   - It runs on this host, or StockPeers names it.
//   - It comes from the host of a node that has shared the log since there are users. Its disk may be new.
//   - It has the passwords already, and sends their digest. Its address may be new.
//   - It is a former slave with a copy of the log, which has not connected since there are users. It was down when the
//     first one was made, or it runs an earlier release.

// knownHost is the address from which a node has shared the log while that had users.
type knownHost struct {
	ID   string `json:"id"`
	Host string `json:"host"`
}

// The reason and the advice for a peer that is not admitted.
const (
	strangerWhy = "this broker has users, whose passwords are in its log, and does not know this node"
	strangerFix = "if it is a node of yours, name its address in haStockPeers, " +
		"or give all nodes the same innerClientAuthenticationCredentials"
)

// users returns the result of Options.Users, or "" if the keys keep strangers out.
func (s *Service) users(ctx context.Context) (digest string, err error) {
	if s.o.Users == nil || s.o.Keys.Requires() {
		return "", nil
	}
	return s.o.Users(ctx)
}

// introduce is hello for the side that dials. A welcome has no digest, because a stranger may get one.
func (s *Service) introduce(ctx context.Context) (Hello, error) {
	digest, err := s.users(ctx)
	if err != nil {
		return Hello{}, err
	}
	h, err := s.hello(ctx)
	h.Users = digest
	return h, err
}

// isStranger reports whether a peer that has dialled must not get the log, nor change who leads.
func (s *Service) isStranger(ctx context.Context, c *peerConn, peer side) (bool, error) {
	// The users come last: they may still be loading, and the start-up wait must not miss a promoted slave.
	if c.keyed || s.knows(c, peer) {
		return false, nil
	}
	digest, err := s.users(ctx)
	if digest == "" {
		return false, err
	}
	return subtle.ConstantTimeCompare([]byte(digest), []byte(peer.Users)) == 0, nil
}

// knows reports whether the address or the log of a peer admits it.
func (s *Service) knows(c *peerConn, peer side) bool {
	host, named := s.stockPeer(c.conn.RemoteAddr())
	if named || onThisHost(c.conn) {
		return true
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	hasHost := false
	for _, k := range s.rec.Hosts {
		if k.Host == host {
			return true
		}
		hasHost = hasHost || k.ID == peer.ID
	}
	hasCopy := peer.Group == s.rec.Group && !peer.empty()
	return hasCopy && !hasHost && slices.Contains(s.rec.Slaves, peer.ID)
}

// onThisHost reports whether both ends of conn are on one host.
func onThisHost(conn net.Conn) bool {
	remote, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	local, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // after an error it equals no remote address
	return err == nil && (remote.Addr().IsLoopback() || remote.Addr() == local.Addr())
}

// noteHost records the host of a connection that has completed its handshake, if there are users. Housekeeping calls it
// again, because the first user may come later.
func (s *Service) noteHost(ctx context.Context, c *peerConn) {
	id := c.peer.Load()
	if id == nil || c.noted.Load() {
		return
	}
	// Do not wait for users that are still loading.
	now, cancel := context.WithCancel(ctx)
	cancel()
	if digest, _ := s.users(now); digest == "" {
		return
	}

	host, _ := s.stockPeer(c.conn.RemoteAddr())
	known := knownHost{*id, host}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.noted.Swap(true) || slices.Contains(s.rec.Hosts, known) {
		return
	}

	rec := s.rec
	others := slices.DeleteFunc(slices.Clone(rec.Hosts), func(k knownHost) bool {
		return k.ID == known.ID
	})
	rec.Hosts = append(others[max(0, len(others)-maxSlaves):], known)
	if err := s.saveLocked(rec); err != nil {
		c.noted.Store(false)
		s.o.Logger.Error("epoch file cannot be saved", "err", err)
		return
	}
	if !c.keyed && !onThisHost(c.conn) {
		s.o.Logger.Warn("a node without credentials shares the log, and with it the passwords of all users",
			"id", known.ID, "host", host, "fix", "give all nodes the same innerClientAuthenticationCredentials")
	}
}

// met marks the end of a handshake with a node of this log.
func (s *Service) met(ctx context.Context, c *peerConn, id string) {
	c.peer.Store(&id)
	s.noteHost(ctx, c)
}

// mayReplace reports whether this node, as a master, gives way to a newer epoch at the other end of c.
func (c *peerConn) mayReplace() bool {
	may := c.s.o.MayReplace
	return may == nil || c.keyed || may(reach.HostOf(c.conn.RemoteAddr()))
}

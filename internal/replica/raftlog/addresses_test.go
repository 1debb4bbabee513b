package raftlog

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rmq/engine"
	lab "rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
	"rmq/internal/replica/raftlog/internal/raftlogtest"
	"rmq/internal/replica/raftlog/internal/serverid"
	"rmq/internal/replica/raftlog/internal/transport"
)

func (c *cluster) freeAddress() string {
	port, err := lab.FreePorts(c.tb.Context(), 1)
	require.NoError(c.tb, err)
	return fmt.Sprint("127.0.0.1:", port)
}

// requireAddresses waits until each node that runs has the addresses of c.peers in its log, as voters, and the same entries.
func (c *cluster) requireAddresses() {
	c.tb.Helper()
	require.EventuallyWithT(c.tb, func(t *assert.CollectT) {
		for _, n := range c.nodes {
			for name, addr := range c.peers {
				s, _ := serverid.Find(n.members.Servers(), name)
				assert.EqualValues(t, addr, s.Address, "%s at %s", name, n.o.SelfID)
				assert.Equal(t, raft.Voter, s.Suffrage)
			}
		}
	}, patience, 50*time.Millisecond)
	require.Positive(c.tb, c.send("t", 0, "after").QueueOffset)
	c.same()
}

// awaitTrouble waits until n cannot connect to a peer for this reason.
func (c *cluster) awaitTrouble(n *Node, name, why string) {
	c.tb.Helper()
	require.Eventually(c.tb, func() bool {
		return slices.ContainsFunc(n.net.Known(), func(p *transport.Peer) bool {
			return serverid.Name(string(p.ID)) == name && strings.Contains(p.LastTrouble(), why)
		})
	}, patience, 5*time.Millisecond, why)
}

// Proves that a stopped group resumes with other addresses in dLegerPeers, and records them.
func TestGroupMoves(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	moveAll := func(c *cluster) {
		for _, id := range c.ids {
			c.peers[id] = c.freeAddress()
		}
	}
	for name, tc := range map[string]struct {
		size int
		move func(c *cluster)
	}{
		"all":   {3, moveAll},
		"alone": {1, moveAll},
		"swap": {3, func(c *cluster) {
			c.peers = map[string]string{"n0": c.peers["n1"], "n1": c.peers["n2"], "n2": c.peers["n0"]}
		}},
		"with amnesia": {3, func(c *cluster) {
			moveAll(c)
			require.NoError(c.tb, NoteLoss(c.disks["n2"], "store/raft-n2", "test"))
		}},
		"host names": {3, func(c *cluster) {
			for id, addr := range c.peers {
				c.peers[id] = strings.Replace(addr, "127.0.0.1", "localhost", 1)
			}
		}},
		"old hosts are silent": {3, func(c *cluster) {
			moveAll(c)
			c.adapt = func(id string, o *Options) {
				quick(id, o)
				o.Dial = func(ctx context.Context, to, addr string) (net.Conn, error) {
					if addr != c.peers[serverid.Name(to)] {
						<-ctx.Done()
					}
					return raftlogtest.Dial(ctx, to, addr)
				}
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, engine.SyncFlush, tc.size, quick)
			c.close()
			tc.move(c)
			c.startAll()
			c.requireAddresses()
		})
	}
}

// Proves that one member moves while the others run with their old files. Its old directory, started again at the address
// in those files, does not take its place.
func TestMemberMoves(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, quick)
	c.stop("n2")
	lagging := c.disks["n1"].KillImage()
	oldDisk := c.disks["n2"].KillImage()
	oldAddr := c.peers["n2"]
	c.peers["n2"] = c.freeAddress()
	c.start("n2")
	c.requireAddresses()

	// A member that has missed the move follows the newer membership.
	c.stop("n1")
	c.stop("n0")
	c.disks["n1"] = lagging
	c.peers["n2"] = oldAddr
	c.start("n1")
	c.send("t", 0, "with a stale file")
	c.start("n0")
	c.same()

	c.stop("n2")
	c.disks["n2"] = oldDisk
	c.awaitTrouble(c.start("n2"), "n0", "stop it if it was replaced")
	c.awaitTrouble(c.node("n0"), "n2", "has not brought")
}

// Proves that neither an empty node nor the member of another group is accepted at a new address.
func TestOtherNodeAtNewAddress(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, quick)
	c.close()
	c.peers["n2"] = c.freeAddress()
	c.wipe("n2")
	c.startAll()
	c.awaitWhy(c.node("n2"), "mqadmin raftPeer")
	c.awaitTrouble(c.node("n0"), "n2", "has not brought")

	c.stop("n2")
	c.wipe("n2")
	c.writeReleased("n2", "other", 2, 20)
	c.requireStranger()
}

// Proves that a copy of a running member is rejected, even where dLegerPeers has its address and the member then stops.
func TestCopyBesideMember(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, quick)
	c.stop("n0")
	c.peers["n2"] = c.freeAddress()
	n0 := c.start("n0")
	o := c.options("n2")
	o.Engine.FS = c.disks["n2"].KillImage()
	copied, err := Open(t.Context(), o)
	require.NoError(t, err)
	defer copied.Close()
	c.awaitTrouble(copied, "n0", "stop this copy")
	c.awaitTrouble(copied, "n1", "stop this copy")

	c.stop("n2")
	c.awaitTrouble(n0, "n2", "from dLegerPeers")
	require.Greater(t, c.send("t", 0, "after").Pos, copied.Written())
	for _, name := range []string{"n0", "n1"} {
		require.Empty(t, c.node(name).net.NewAddress(t.Context(), "n2", 0))
	}
}

// Proves that an own entry which the other files do not have works, and stays out of the log.
func TestOwnEntryDiffers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, engine.SyncFlush, 3, quick)
	c.close()
	c.adapt = func(id string, o *Options) {
		o.Peers[id] = strings.Replace(o.Peers[id], "127.0.0.1", "localhost", 1)
	}
	c.startAll()
	c.requireAddresses()
	for _, id := range c.ids {
		require.Empty(t, c.leader().net.NewAddress(t.Context(), id, time.Minute))
	}
}

// Command chain is mqbroker with a fifth replication mode: chain replication (van Renesse and Schneider, OSDI 2004).
//
//	clients → n0 (head) ── log bytes ─→ n1 ── log bytes ─→ n2 (tail)
//	                    ←─ positions ──    ←─ positions ──
//
// The head takes all appends. A position travels back once every node after the head has the log up to it, and the head
// then acknowledges. The members are fixed: while one is down, nothing is acknowledged.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"rmq/cmd/mqbroker/server"
	"rmq/engine"
	"rmq/replication"
	"rmq/replication/modes"
)

var mode replication.Mode

func main() {
	mode = replication.Register(modes.Mode{
		Name:       "chain",
		Label:      "chain of 3",
		Nodes:      3,
		AsyncClass: "D4", // in the page cache of a majority, and here of all nodes
		SyncClass:  "D5", // the same on disk
	}, open)
	server.Main()
}

// chain is one node. Plain brings the store, and the methods of [replication.Log] that need no other node.
type chain struct {
	replication.Plain
	node     replication.Node
	listener net.Listener // for the predecessor; nil at the head
	acked    engine.Mark  // at the head: every other node has the log up to here
	linked   atomic.Bool  // the whole chain after this node is connected
	leads    atomic.Bool  // the head has compared its log with the others since its start
	stop     func()
}

func open(ctx context.Context, n replication.Node) (_ replication.Log, err error) {
	c := &chain{node: n}
	if n.Self == 0 {
		n.Engine.AckMarks = []*engine.Mark{&c.acked}
	}
	if c.Store, err = engine.Open(ctx, n.Engine); err != nil {
		return nil, err
	}
	if n.Self == 0 {
		c.SetConfirm(c.Written()) // consumers see a new message only when it is acknowledged
	} else if c.listener, err = n.Listen(ctx, n.Members[n.Self].Addr); err != nil {
		return nil, errors.Join(err, c.Store.Close())
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			err := c.session(ctx)
			if c.linked.Swap(false) && ctx.Err() == nil {
				n.Logger.Warn("the chain is broken: nothing is acknowledged until all nodes are back", "err", err)
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
	c.stop = func() {
		cancel()
		if c.listener != nil {
			_ = c.listener.Close() // it only ends Accept
		}
		running.Wait()
	}
	return c, nil
}

// session links this node to its neighbours, and replicates until either link fails. It then closes both, so every
// session of the chain begins at all nodes.
//
// Each log is a prefix of the longest. After a power cut a successor may have more than its predecessor, so a node first
// fetches that, and only then answers its own predecessor. The head therefore has the longest log before it leads.
func (c *chain) session(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer fail(nil)
	start := func(f func() error) { running.Go(func() { fail(f()) }) }

	var up, down net.Conn
	var err error
	if c.listener != nil {
		if up, err = c.listener.Accept(); err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = up.Close() })
	}
	// The last session may have ended inside a record, which the head need not have any more.
	whole, err := c.WholeEnd(ctx)
	if err == nil && whole < c.Appended() && !c.leads.Load() {
		err = c.Retract(ctx, whole)
	}
	if err != nil {
		return err
	}

	if next := c.node.Self + 1; next < len(c.node.Members) {
		if down, err = c.node.Dial(ctx, c.node.Members[next].Addr); err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = down.Close() })
		mine, theirs, err := c.exchange(down)
		if err == nil {
			err = c.receive(ctx, down, mine, theirs)
		}
		if err != nil {
			return err
		}
		start(func() error { return c.send(ctx, down, theirs, endless) })
	}
	if up != nil {
		mine, theirs, err := c.exchange(up)
		if err == nil {
			err = c.send(ctx, up, theirs, mine)
		}
		if err != nil {
			return err
		}
		start(func() error { return c.receive(ctx, up, mine, endless) })
	}

	c.linked.Store(true)
	if up == nil && !c.leads.Swap(true) {
		c.node.Events.Role(c.Status())
	}
	start(func() error { return c.acknowledge(ctx, up, down) })
	<-ctx.Done()
	return context.Cause(ctx)
}

const (
	endless    = 1 << 62 // a position that no log reaches
	batchBytes = 1 << 20
)

// exchange returns the ends of this log and of the neighbour's.
func (c *chain) exchange(conn net.Conn) (mine, theirs int64, err error) {
	mine = c.Written()
	if err = binary.Write(conn, binary.BigEndian, mine); err == nil {
		err = binary.Read(conn, binary.BigEndian, &theirs)
	}
	return mine, theirs, err
}

// send writes the log from pos to end to a neighbour. It does not wait for the local disk, so all nodes sync at once.
func (c *chain) send(ctx context.Context, conn net.Conn, pos, end int64) error {
	for pos < end {
		if err := c.WaitRaw(ctx, pos, engine.UptoWritten); err != nil {
			return err
		}
		r, err := c.ReadRaw(pos, int(min(end-pos, batchBytes)), engine.UptoWritten)
		if err != nil {
			return err
		}
		n, err := conn.Write(r.Bytes)
		r.Release()
		if err != nil {
			return err
		}
		pos += int64(n)
	}
	return nil
}

// receive appends a neighbour's bytes to the log, from pos to end. Those that arrive during a sync share the next one.
func (c *chain) receive(ctx context.Context, conn net.Conn, pos, end int64) error {
	buf := make([]byte, batchBytes)
	for pos < end {
		n, err := conn.Read(buf[:min(end-pos, batchBytes)])
		if err == nil {
			// A cancelled append would leave Written behind the end of the log.
			err = c.AppendRaw(context.WithoutCancel(ctx), pos, buf[:n])
		}
		if err != nil {
			return err
		}
		pos += int64(n)
	}
	return nil
}

// acknowledge passes positions towards the head. Off the head, the visible log is what the flush mode lets a node confirm.
func (c *chain) acknowledge(ctx context.Context, up, down net.Conn) (err error) {
	for pos := int64(-1); err == nil; {
		if down == nil {
			err = c.WaitVisible(ctx, pos+1)
			pos = c.Visible()
		} else {
			err = binary.Read(down, binary.BigEndian, &pos)
		}
		switch {
		case err != nil:
		case up == nil:
			c.SetConfirm(pos)
			c.acked.Advance(pos)
		default:
			if err = c.WaitVisible(ctx, pos); err == nil {
				err = binary.Write(up, binary.BigEndian, pos)
			}
		}
	}
	return err
}

// SubmitFront takes appends at the head only.
func (c *chain) SubmitFront(ctx context.Context, as []*engine.Append) (int, error) {
	if !c.leads.Load() {
		return 0, &replication.NotLeaderError{}
	}
	return c.Store.SubmitFront(ctx, as)
}

// Append is SubmitFront for one record, and waits for its acknowledgement.
func (c *chain) Append(ctx context.Context, rec []byte) (engine.Result, error) {
	if !c.leads.Load() {
		return engine.Result{}, &replication.NotLeaderError{}
	}
	return c.Store.Append(ctx, rec)
}

// Late returns why an append is not acknowledged yet.
func (c *chain) Late(pos int64) error {
	if c.Ackable() < pos {
		return engine.ErrIndeterminate
	}
	return replication.ErrReplicaTimeout
}

// Status feeds the broker's role, its metrics and the tools. The head lists the other nodes.
func (c *chain) Status() replication.Status {
	s := c.Plain.Status()
	s.Mode = mode
	s.ID = c.node.Members[c.node.Self].ID
	s.Leader = c.node.Members[0].ID
	if !c.leads.Load() {
		s.Role = replication.Follower
		return s
	}
	s.Client = c.node.Client
	for _, m := range c.node.Members[1:] {
		pos := c.acked.Load()
		s.Peers = append(s.Peers, replication.Peer{
			ID:       m.ID,
			Addr:     m.Addr,
			Written:  pos,
			LagBytes: max(0, s.Written-pos),
			InSync:   c.linked.Load(),
		})
	}
	return s
}

// Close ends the session before it closes the store.
func (c *chain) Close() error {
	c.stop()
	return c.Store.Close()
}

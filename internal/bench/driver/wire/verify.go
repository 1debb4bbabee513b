package wire

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"rmq/engine"
	"rmq/engine/storetool"
	"rmq/internal/bench/harness"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/repeat"
	"rmq/internal/replica/raftlog"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// Verify implements [harness.Session]. It restarts brokers of ours and pulls every queue from the leader, from its first
// offset to its last. Then it stops them, scans the leader's log and compares the other logs with it. An external
// cluster is only pulled.
func (s *session) Verify(ctx context.Context, a *harness.Auditor) error {
	if !s.stored {
		return harness.ErrNothingStored
	}
	s.tail.Load().stop()
	if err := s.closeClients(); err != nil {
		return err
	}

	own := s.cluster.own
	if own == nil {
		if err := s.allQueued(ctx); err != nil {
			return err
		}
		if err := s.pullAll(ctx, a); err != nil {
			return err
		}
		a.NoScan("rmqbench did not start the cluster: its log was not scanned")
		return nil
	}
	if s.cell.Restart != nil {
		return s.verifyKilled(ctx, a)
	}

	for _, set := range s.cluster.sets() {
		s.killLarge(set)
	}
	if err := s.cluster.eachSet(ctx, (*cluster.Cluster).Restart); err != nil {
		return fmt.Errorf("start again: %w", err)
	}
	if err := s.cluster.eachSet(ctx, (*cluster.Cluster).CaughtUp); err != nil {
		return err
	}
	leaders, err := s.cluster.findLeaders(ctx)
	if err == nil {
		err = s.pullAll(ctx, a)
	}
	for i := 0; i < len(leaders) && err == nil; i++ {
		err = s.verifyLogs(ctx, a, s.cluster.sets()[i], leaders[i])
	}
	return err
}

// killLarge kills brokers with many queues. A clean shutdown would write a file for each, and take minutes with their deletion.
func (s *session) killLarge(set *cluster.Cluster) {
	const manyQueues = 1024
	if !s.cell.Scratch || len(s.cell.Topics)*s.cell.Cell.Queues <= manyQueues {
		return
	}
	for _, n := range set.Nodes {
		if n.Running() {
			n.Kill()
		}
	}
}

// verifyLogs stops a master and its replicas, and reads their logs.
func (s *session) verifyLogs(ctx context.Context, a *harness.Auditor, own *cluster.Cluster, leader *cluster.Node) error {
	// The logs are compared up to the confirmed position, which only a running leader can report.
	status, _, _ := own.Status(ctx, leader)
	s.killLarge(own)
	if err := own.StopNodes(); err != nil {
		return err
	}
	if readsCold(s.cell.Cell) {
		a.NoScan("only the end of the log is on the disk")
		return nil
	}
	if err := s.scan(ctx, a, leader); err != nil {
		return err
	}
	dirs := []string{leader.Segments()}
	for _, n := range own.Nodes {
		if n != leader {
			dirs = append(dirs, n.Segments())
		}
	}
	return cluster.SameLogs(dirs, status.Confirm)
}

// allQueued waits until the queues of an external cluster hold as many messages as were acknowledged: a slow broker
// fills them later than it answers. It gives up, without an error, when they have not grown for queuesRest.
func (s *session) allQueued(ctx context.Context) error {
	const queuesRest = 10 * time.Second
	err := repeat.UntilStalled(ctx, queuesRest, 50*time.Millisecond, func() error {
		missing := s.acked.Load()
		for _, addr := range s.cluster.brokers {
			ends, err := s.topics.Ends(ctx, addr)
			if err != nil {
				return repeat.Final(err)
			}
			for _, end := range ends {
				missing -= end
			}
		}
		if missing > 0 {
			return fmt.Errorf("the queues lack %d messages", missing)
		}
		return nil
	})
	if errors.Is(err, repeat.ErrGaveUp) {
		return nil // the auditor will report the missing messages
	}
	return err
}

// pullAll pulls every queue of every broker, some at a time.
func (s *session) pullAll(ctx context.Context, a *harness.Auditor) error {
	pull := func(ctx context.Context, conn *remoting.Conn, q cluster.Queue) error {
		var reader QueueReader = a.Queue(q.Topic, q.ID)
		if readsCold(s.cell.Cell) {
			reader = struct{ QueueReader }{reader} // not Expiring: what has left the disk must be in the bucket
		}
		return ReadQueue(ctx, conn, q.Topic, q.ID, 0, reader)
	}
	for _, addr := range s.cluster.brokers {
		if err := s.topics.EachQueue(ctx, addr, pull); err != nil {
			return err
		}
	}
	return nil
}

const (
	pullCount = 1024    // most messages of one pull
	pullBytes = 4 << 20 // most bytes of one pull
)

// QueueReader receives the messages of a queue, in the order of their offsets.
type QueueReader interface {
	Body(offset int64, body []byte)
	Missing(offset int64, err error) // an offset that should hold a message and does not
}

// Expiring is a reader that also receives the number of messages that retention has removed from the start of a queue.
type Expiring interface{ Expired(n int64) }

// ReadQueue passes the messages of a queue to reader, from offset from to the end of the queue.
func ReadQueue(
	ctx context.Context,
	conn *remoting.Conn,
	topic string,
	queue int32,
	from int64,
	reader QueueReader,
) error {
	head := pullHead(topic, queue)
	head.QueueOffset = from
	head.SysFlag = codec.PullSubscription
	head.MaxMsgNums = pullCount
	head.MaxMsgBytes = pullBytes

	for moved := time.Now(); ; {
		resp, err := cluster.Pull(ctx, conn, sendTimeout, &head)
		if err != nil {
			return err
		}
		var p codec.PullResponse
		if err := codec.ParsePullResponse(resp, &p); err != nil {
			return fmt.Errorf("%w (%w)", resp.Err(), err)
		}
		if e, ok := reader.(Expiring); ok && p.MinOffset > head.QueueOffset {
			e.Expired(p.MinOffset - head.QueueOffset)
			head.QueueOffset = p.MinOffset
		}

		next := p.NextBeginOffset
		end := p.MaxOffset
		frame := resp.Body
		if resp.Code != int32(protocol.ResponseSuccess) {
			frame = nil
		}
		for b := frame; len(b) > 0; {
			var m message.Record
			if err := message.ParseRecord(b, &m); err != nil {
				reader.Missing(head.QueueOffset, err)
				return nil
			}
			for ; head.QueueOffset < m.QueueOffset; head.QueueOffset++ {
				reader.Missing(head.QueueOffset, fmt.Errorf("not in the response"))
			}
			reader.Body(m.QueueOffset, m.Body)
			head.QueueOffset++
			b = b[m.Size:]
		}

		// The response gives the end of the queue. An empty response before that end means that the broker is busy.
		switch {
		case max(next, head.QueueOffset) >= end:
			return nil
		case next > head.QueueOffset || len(frame) > 0:
			head.QueueOffset = max(next, head.QueueOffset)
			moved = time.Now()
		case time.Since(moved) > sendTimeout:
			return fmt.Errorf("no message at offset %d of %d within %v", head.QueueOffset, end, sendTimeout)
		default:
			if err := cluster.Pause(ctx, 10*time.Millisecond); err != nil {
				return err
			}
		}
	}
}

// StoreOptions returns the options that open the store of a broker that has stopped, to read it.
func StoreOptions(n *cluster.Node, segmentBytes int64) engine.Options {
	o := engine.Options{
		Dir:             filepath.Dir(n.Segments()),
		SegmentBytes:    segmentBytes,
		Flush:           engine.AsyncFlush,
		PrepareDisabled: true,
		Retention:       engine.RetentionOptions{Disabled: true}, // it would empty a store on a disk above 85 %
	}
	if n.Raft {
		o.Format = raftlog.FormatRaft
		o.Framing = raftlog.Framing()
	}
	return o
}

// scan reads the log of a broker that has stopped. It opens no engine, whose recovery and retention would write to the store.
func (s *session) scan(ctx context.Context, a *harness.Auditor, n *cluster.Node) error {
	o := StoreOptions(n, 0)
	store := storetool.Options{Dir: o.Dir, Framing: o.Framing}
	var at int64
	skipped, err := storetool.Scan(ctx, store, time.Time{}, time.Time{}, func(r *message.Record) error {
		// The broker's own table records are no messages of the load.
		if string(r.Topic) != message.TopicTables {
			a.Scan(r.PhysicalOffset, r.Body)
		}
		at = r.PhysicalOffset + int64(r.Size)
		return nil
	})
	if err == nil && skipped > 0 {
		err = fmt.Errorf("%d bytes are corrupt or missing", skipped)
	}
	if ctx.Err() == nil && err != nil {
		a.ScanEnded(at, 0, err)
	}
	return context.Cause(ctx)
}

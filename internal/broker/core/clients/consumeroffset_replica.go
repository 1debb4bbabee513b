package clients

import (
	"context"
	"strings"

	"rmq/internal/base/run"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// LocalOffset is an offset that a group has committed on a node that does not lead.
type LocalOffset struct {
	Group   string `json:"group"`
	Topic   string `json:"topic"`
	QueueID int32  `json:"queueId"`
	Offset  int64  `json:"offset"`
	At      int64  `json:"at"` // the time of the commit, in Unix milliseconds
}

// MergeOffsetsBody is the body of MERGE_CONSUMER_OFFSET.
type MergeOffsetsBody struct {
	Offsets []LocalOffset `json:"offsets"`
}

// adopt replaces the table with a document of the leader. It keeps larger offsets that were committed here meanwhile.
func (m *ConsumerOffsetManager) adopt(doc []byte) error {
	var f offsetsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}

	// Drop the offsets that the leader lacks. A commit that this node took as a follower stays until the leader has it.
	m.Table.Each(func(key string, g *GroupOffsets) bool {
		since := f.Since[key]
		g.since.Store(since)
		offsets := f.OffsetTable[key]
		resets := f.Resets[key]
		for id, q := range g.queues.All() {
			_, committed := offsets[int32(id)]
			_, reset := resets[int32(id)]

			q.mu.Lock()
			if since == 0 {
				q.first = -1
			}
			if !committed {
				q.logged = -1
			}
			if !committed && q.local == 0 {
				q.committed = -1
			}
			if !reset && q.resets >= 0 {
				q.resets = -1
				m.pending.Add(-1)
			}
			q.mu.Unlock()
		}
		return true
	})

	// After a reset the leader's offset may be lower than before. A higher one is kept only if it was committed here.
	m.loadTable(f.OffsetTable, func(q *queueOffset, offset int64) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.take(offset)
	})
	m.loadTable(f.Resets, func(q *queueOffset, offset int64) {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.resets < 0 {
			m.pending.Add(1)
		}
		q.resets = offset
	})
	m.loadStarts(&f)
	m.Saver.Adopt(&m.mu, func() {
		m.version = f.DataVersion
	})
	return nil
}

// mergeChange takes over the offsets that the leader has committed since the last document.
func (m *ConsumerOffsetManager) mergeChange(doc []byte) error {
	var f offsetsFile
	if err := codec.DecodeBody(doc, &f); err != nil {
		return err
	}
	m.loadTable(f.OffsetTable, func(q *queueOffset, offset int64) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.take(offset)
	})
	m.loadStarts(&f)
	m.Saver.Adopt(&m.mu, func() {
		m.version = f.DataVersion
	})
	return nil
}

// take adopts the leader's committed offset, unless a higher one was committed here. Called with mu held.
func (q *queueOffset) take(offset int64) {
	q.logged = offset
	if q.local == 0 || q.committed < offset {
		q.committed = offset
	}
}

// stray is called when this node has lost the lead. Its offsets that are not in the log yet go to the next leader.
func (m *ConsumerOffsetManager) stray() {
	now := m.clock().UnixMilli()
	m.eachQueue(func(_ *GroupOffsets, _ int32, q *queueOffset) {
		if q.committed > q.logged && q.resets < 0 {
			q.local = now
			m.strays.Store(true)
		}
	})
}

// clamp lowers each offset to the end of its queue. A table from another node may be ahead of this node's log.
func (m *ConsumerOffsetManager) clamp(end func(topic string, queue int32) int64) {
	back := 0
	m.eachQueue(func(g *GroupOffsets, id int32, q *queueOffset) {
		high := end(g.Topic, id)
		if q.first > high && q.first != unchosen {
			q.first = high
			m.changedWhole()
		}
		if q.committed > high {
			q.committed = high
			back++
		}
	})
	if back > 0 {
		m.log.Warn("consumer groups were ahead of the log: they resume at the end of their queues", "queues", back)
		m.changedWhole()
	}
}

// Locals returns the offsets that the leader does not have yet.
func (m *ConsumerOffsetManager) Locals() (out []LocalOffset) {
	if !m.strays.Swap(false) {
		return nil
	}
	m.eachQueue(func(g *GroupOffsets, id int32, q *queueOffset) {
		if q.local > 0 {
			out = append(out, LocalOffset{
				Group:   g.Group,
				Topic:   g.Topic,
				QueueID: id,
				Offset:  q.committed,
				At:      q.local,
			})
		}
	})
	if len(out) > 0 {
		m.strays.Store(true)
	}
	return out
}

// merged records that the leader now has the offsets in sent. A slot with a later commit stays marked as local.
func (m *ConsumerOffsetManager) merged(sent []LocalOffset) {
	for _, l := range sent {
		q := m.find([]byte(l.Group), []byte(l.Topic), l.QueueID)
		if q == nil {
			continue
		}
		q.mu.Lock()
		if q.local == l.At && q.committed == l.Offset {
			q.local = 0
		}
		q.mu.Unlock()
	}
}

// forgetLocal is called when this node begins to lead. Offsets that were committed here become the regular ones,
// lowered to the end of their queue.
func (m *ConsumerOffsetManager) forgetLocal(end func(topic string, queue int32) int64) {
	m.eachQueue(func(g *GroupOffsets, id int32, q *queueOffset) {
		if q.local != 0 {
			q.committed = min(q.committed, end(g.Topic, id))
		}
		q.local = 0
	})
}

// Merge takes over offsets that groups committed on another node while they could not reach this one. It takes those
// that are larger than the stored ones, unless the offset was reset since, and returns their number.
func (m *ConsumerOffsetManager) Merge(offsets []LocalOffset) (taken int) {
	for _, l := range offsets {
		validKey := l.Group != "" && l.Topic != "" && !strings.Contains(l.Group, names.TopicGroupSeparator)
		if !validKey || l.Offset < 0 {
			continue
		}
		q := m.group(l.Group, l.Topic).queue(l.QueueID)
		if q == nil {
			continue
		}

		q.mu.Lock()
		// The other node may have served messages that this log has lost, see offsetbounds.go.
		if bound := m.bound(q, []byte(l.Topic), l.QueueID); bound >= 0 {
			l.Offset = min(l.Offset, bound)
		}
		resetSince := q.resets >= 0 || q.set > l.At
		if !resetSince && q.committed < l.Offset {
			q.committed = l.Offset
			taken++
		}
		q.mu.Unlock()
	}
	if taken > 0 {
		m.touched.anywhere.Store(true)
		m.bump()
	}
	return taken
}

// eachQueue calls f with every slot, under its lock.
func (m *ConsumerOffsetManager) eachQueue(f func(g *GroupOffsets, id int32, q *queueOffset)) {
	defer m.touched.anywhere.Store(true)
	m.Table.Each(func(_ string, g *GroupOffsets) bool {
		for id, q := range g.queues.All() {
			q.mu.Lock()
			f(g, int32(id), q)
			q.mu.Unlock()
		}
		return true
	})
}

// returnOffsets sends the leader the offsets that clients have committed at this node because their routes are old.
func (svc *Service) returnOffsets(ctx context.Context) error {
	failing := false // the last attempt failed, so the warning has been logged
	for range run.Ticks(ctx, tables.TablePeriod) {
		st := svc.lead.Role()
		hasLeader := st.IsFollower() && st.LeaderAddr != ""
		if !hasLeader || !svc.Offsets.strays.Load() {
			continue
		}

		err := svc.returnNow(ctx, st.LeaderAddr)
		firstFailure := err != nil && !failing
		if firstFailure && ctx.Err() == nil {
			svc.Log.Warn("the leader did not accept consumer offsets that were committed here, trying again",
				"leader", st.LeaderAddr, "err", err)
		}
		failing = err != nil
	}
	return nil
}

// ReturnLastOffsets is the last attempt of returnOffsets, before this node stops.
func (svc *Service) ReturnLastOffsets(ctx context.Context) {
	if svc.lead.Follows() && svc.Offsets.strays.Load() {
		_ = svc.returnNow(ctx, svc.lead.Role().LeaderAddr) // consumers that still run commit them again
	}
}

// returnNow makes one attempt to send the local offsets to the leader.
func (svc *Service) returnNow(ctx context.Context, leader string) error {
	ctx, cancel := context.WithTimeout(ctx, tables.TableTimeout)
	defer cancel()
	conn, err := svc.Peers.Conn(ctx, leader)
	if err != nil {
		return err
	}
	return svc.giveOffsets(ctx, conn)
}

// giveOffsets sends the master the offsets that groups committed here while it was away. Apache's master does not
// support the request; the offsets then count as delivered.
func (svc *Service) giveOffsets(ctx context.Context, conn *remoting.Conn) error {
	locals := svc.Offsets.Locals()
	if len(locals) == 0 {
		return nil
	}

	req := codec.NewRequest(codec.RequestMergeOffsets)
	req.Body = codec.EncodeBody(MergeOffsetsBody{locals})
	resp, err := conn.Call(ctx, req)
	if err == nil && resp.Code != int32(protocol.ResponseRequestCodeNotSupported) {
		err = resp.Err()
	}
	if err == nil {
		svc.Offsets.merged(locals)
	}
	return err
}

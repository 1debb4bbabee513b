package ha

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"rmq/engine"
	"rmq/internal/base/watermark"
	"rmq/replication"
)

// document is the newest text of a name, or the function that builds it, and its number.
type document struct {
	name string
	doc  []byte
	seq  int64
}

// docs has the documents that were saved while this node led. Earlier ones are in the caller's
// files, here and on the slaves.
type docs struct {
	mark watermark.Mark // number of the newest

	mu     sync.Mutex
	newest map[string]document
}

// put makes x the newest document of its name, and returns its number.
func (d *docs) put(x document) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	seq := d.mark.Load() + 1
	x.seq = seq
	d.newest[x.name] = x
	d.mark.Advance(seq)
	return seq
}

// since returns the documents with numbers above seq, sorted by number.
func (d *docs) since(seq int64) (all []document) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.newest {
		if x.seq > seq {
			all = append(all, x)
		}
	}
	slices.SortFunc(all, func(a, b document) int {
		return cmp.Compare(a.seq, b.seq)
	})
	return all
}

// SaveMeta implements [replication.Log]. It sends the document to the slaves beside the messages. Under
// Sync it returns when as many slaves have it as a message needs for its acknowledgement.
//
// A master that was started again has no documents. Their owners save them when
// this node begins to lead.
func (s *Service) SaveMeta(ctx context.Context, name string, doc []byte) error {
	if len(name) == 0 || len(name) > 255 || len(doc) > MaxMetaBytes {
		return fmt.Errorf("metadata table %q of %d bytes: names have 1 to 255, tables at most %d",
			name, len(doc), MaxMetaBytes)
	}

	if err := s.enter(); err != nil {
		return err
	}
	seq := s.docs.put(document{name: name, doc: slices.Clone(doc)})
	g := s.transfer
	wait := g.sync.Load()
	if wait {
		g.mu.Lock()
		// With too few slaves in sync nothing waits, as for messages: release moves the mark past this document.
		g.release()
		g.mu.Unlock()
	}
	s.submit.RUnlock()
	if !wait {
		return nil
	}

	ctx, cancel := context.WithTimeoutCause(ctx, s.slaveTimeout(), errSlaveTimeout)
	defer cancel()
	if err := g.meta.mark.Wait(ctx, seq); err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("save %s: %w", name, g.unconfirmed(replication.ErrReplicaTimeout))
		}
		return err
	}

	// The mark also passes a document that too few slaves have.
	if g.meta.replicated.Load() < seq {
		return fmt.Errorf("save %s: %w", name, g.unconfirmed(replication.ErrNoReplica))
	}
	return nil
}

// FollowsApache reports whether the master of this node is Apache's broker, which keeps metadata outside the log.
func (s *Service) FollowsApache() bool {
	if s.Role() == replication.Leader {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mOld
}

var errSlaveTimeout = errors.New("slaveTimeout has passed")

// queueOffsets is the first document in a stream. It has the next offsets of the queues that have no message left in
// the master's log. A slave cannot find them in the log, and would use these offsets again once it leads.
const queueOffsets = "queueOffsets"

// offsetsInDocument bounds the queues in one such document; there may be several documents.
const offsetsInDocument = 10_000

// sendQueueOffsets sends the [queueOffsets] documents to a slave, before any byte of the log. Older slaves drop them.
func (s *Service) sendQueueOffsets(c *peerConn) error {
	h := c.header(FrameMeta)
	h.End = 0 // it is saved nowhere, so it has no number
	dormant := s.DormantQueues(s.Min())
	for list := range slices.Chunk(dormant, offsetsInDocument) {
		doc, err := json.Marshal(list)
		if err != nil {
			return err
		}
		body := appendMeta(nil, queueOffsets, doc)
		if err := c.write(h, body); err != nil {
			return err
		}
	}
	return nil
}

// takeQueueOffsets makes queues that are empty here continue at the master's offsets.
func (s *Service) takeQueueOffsets(doc []byte) {
	var list []engine.QueueOffset
	err := json.Unmarshal(doc, &list)
	if err == nil {
		err = s.AdoptQueueOffsets(list)
	}
	if err != nil {
		s.o.Logger.Error("the master's next offsets of expired queues cannot be kept: "+
			"once this node leads consumers of these queues may skip messages",
			"err", err, "fix", "correct what the error names and start this slave again")
	}
}

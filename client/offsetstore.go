package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/disk/bakfile"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// offsetStore keeps the offsets of a group. Safe for concurrent use.
type offsetStore interface {
	// read returns the stored offset, or [ErrNotFound] if none was ever stored.
	read(ctx context.Context, q MessageQueue) (int64, error)
	// update notes progress in memory. onlyUp ignores a lower offset than the one noted.
	update(q MessageQueue, offset int64, onlyUp bool)
	// noted returns the offset in memory.
	noted(q MessageQueue) (int64, bool)
	// persist stores the offsets that update noted. With surely it waits for the answers, and stores unchanged
	// offsets too.
	persist(ctx context.Context, surely bool, queues ...MessageQueue) error
	// forget drops a queue from memory.
	forget(q MessageQueue)
}

// offsetTable is the state of both kinds of store.
type offsetTable struct {
	mu      sync.Mutex
	offsets map[MessageQueue]int64
	fresh   map[MessageQueue]bool // noted since the last persist
}

func newOffsetTable() offsetTable {
	return offsetTable{
		offsets: map[MessageQueue]int64{},
		fresh:   map[MessageQueue]bool{},
	}
}

func (t *offsetTable) update(q MessageQueue, offset int64, onlyUp bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.offsets[q]; ok {
		backwards := onlyUp && offset < old
		if old == offset || backwards {
			return
		}
	}
	t.offsets[q] = offset
	t.fresh[q] = true
}

func (t *offsetTable) noted(q MessageQueue) (int64, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o, ok := t.offsets[q]
	return o, ok
}

func (t *offsetTable) forget(q MessageQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.offsets, q)
	delete(t.fresh, q)
}

// queues returns those with an offset in memory.
func (t *offsetTable) queues() []MessageQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.offsets))
}

// pick returns the fresh offsets of queues, or all of their offsets, and marks them as stored.
func (t *offsetTable) pick(all bool, queues []MessageQueue) map[MessageQueue]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := map[MessageQueue]int64{}
	for _, q := range queues {
		wanted := all || t.fresh[q]
		if o, ok := t.offsets[q]; ok && wanted {
			out[q] = o
			delete(t.fresh, q)
		}
	}
	return out
}

// again marks the offset of q as fresh, so that the next persist sends it again.
func (t *offsetTable) again(q MessageQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.offsets[q]; ok {
		t.fresh[q] = true
	}
}

// brokerOffsets stores at the brokers (RemoteBrokerOffsetStore).
type brokerOffsets struct {
	offsetTable
	c       *Client
	group   string
	brokers sync.Map // name → *commitLine
}

// commitLine is the commits for one broker name.
type commitLine struct {
	sending gate                            // keeps commits in the order in which they were picked
	told    map[MessageQueue]*remoting.Conn // that carried the last one-way commit; guarded by sending
}

func newBrokerOffsets(c *Client, group string) *brokerOffsets {
	return &brokerOffsets{offsetTable: newOffsetTable(), c: c, group: group}
}

func (s *brokerOffsets) read(ctx context.Context, q MessageQueue) (int64, error) {
	return s.c.CommittedOffset(ctx, s.group, q)
}

func (s *brokerOffsets) persist(ctx context.Context, surely bool, queues ...MessageQueue) error {
	ctx, cancel := s.c.bounded(ctx)
	defer cancel()
	return eachBroker(queues, func(broker string, own []MessageQueue) error {
		// A silent broker gets its offsets without a wait, so that a program can go on with the other brokers.
		skip := len(own) < len(queues) && s.c.isSilent(broker)
		if addr, _ := s.c.routes.replica(broker, protocol.MasterID); skip && s.c.warmConn(addr) == nil {
			return fmt.Errorf("commit to broker %s: %w", broker, errSilent)
		}

		v, _ := s.brokers.LoadOrStore(broker, &commitLine{newGate(), map[MessageQueue]*remoting.Conn{}})
		line := v.(*commitLine)
		if err := line.sending.enter(ctx); err != nil {
			return fmt.Errorf("commit to broker %s: %w", broker, err)
		}
		defer line.sending.leave()
		if !surely {
			return s.tell(ctx, line, broker, own)
		}
		if skip {
			return fmt.Errorf("commit to broker %s: %w", broker, cmp.Or(s.tell(ctx, line, broker, own), errSilent))
		}

		offsets := s.pick(true, own)
		return inParallel(slices.Collect(maps.Keys(offsets)), func(q MessageQueue) error {
			if err := s.c.CommitOffset(ctx, s.group, q, offsets[q]); err != nil {
				s.again(q)
				return fmt.Errorf("commit of %s at %d: %w", q, offsets[q], err)
			}
			return nil
		})
	})
}

// tell commits without waiting for an answer, as Java does every 5 s. While there is no master, a slave gets the offsets.
// An unchanged offset goes again over a new connection: a broker that has died may have lost the newest ones.
func (s *brokerOffsets) tell(ctx context.Context, line *commitLine, broker string, queues []MessageQueue) error {
	addr, err := s.c.masterOf(ctx, broker)
	if err != nil {
		if addr, _ = s.c.routes.replica(broker, protocol.MasterID); addr == "" {
			return err
		}
	}
	conn, err := s.c.conn(ctx, addr)
	if err != nil {
		return err
	}

	for _, q := range queues {
		if line.told[q] != conn {
			s.again(q)
		}
	}
	for q, offset := range s.pick(false, queues) {
		line.told[q] = conn
		if failed := conn.Oneway(s.c.newRequest(codec.RequestUpdateConsumerOffset, commitHeader(s.group, q, offset), nil)); failed != nil {
			s.again(q)
			err = fmt.Errorf("commit of %s at %d: %w", q, offset, failed)
		}
	}
	return err
}

// fileOffsets stores in a file of this machine, for broadcast consumers (LocalFileOffsetStore): Java's
// JSON, replaced as a whole.
type fileOffsets struct {
	offsetTable
	path   string
	saving sync.Mutex // held while the file is written; taken before mu
}

// offsetFile is the content of the file.
type offsetFile struct {
	OffsetTable map[MessageQueue]int64 `json:"offsetTable"`
}

func openFileOffsets(path string) (*fileOffsets, error) {
	s := &fileOffsets{offsetTable: newOffsetTable(), path: path}
	var f offsetFile
	_, err := bakfile.Load(vfs.OS, path, func(text []byte) error {
		f = offsetFile{}
		return codec.DecodeBody(text, &f)
	})
	if err != nil {
		return nil, fmt.Errorf("broadcast offsets: %w", err)
	}
	maps.Copy(s.offsets, f.OffsetTable)
	return s, nil
}

func (s *fileOffsets) read(_ context.Context, q MessageQueue) (int64, error) {
	if o, ok := s.noted(q); ok {
		return o, nil
	}
	return 0, fmt.Errorf("offset of %s in %s: %w", q, s.path, ErrNotFound)
}

// forget keeps the offset: the file has all queues that were ever read here.
func (s *fileOffsets) forget(MessageQueue) {}

// persist writes the whole table, whatever queues are named.
func (s *fileOffsets) persist(_ context.Context, surely bool, _ ...MessageQueue) error {
	s.saving.Lock()
	defer s.saving.Unlock()

	s.mu.Lock()
	due := surely || len(s.fresh) > 0
	if !due || len(s.offsets) == 0 {
		s.mu.Unlock()
		return nil
	}
	body := codec.EncodeBody(offsetFile{maps.Clone(s.offsets)})
	saving := maps.Clone(s.fresh)
	clear(s.fresh)
	s.mu.Unlock()

	if err := bakfile.Save(vfs.OS, s.path, body); err != nil {
		// The next period tries again, even if no offset changes until then.
		s.mu.Lock()
		maps.Copy(s.fresh, saving)
		s.mu.Unlock()
		return fmt.Errorf("broadcast offsets: %w", err)
	}
	return nil
}

// commitEvery stores the offsets of the queues that are assigned, every d until ctx ends.
func (c *Client) commitEvery(
	ctx context.Context,
	d time.Duration,
	group string,
	store offsetStore,
	assigned func() []MessageQueue,
) error {
	return periodically(ctx, d, nil, func() {
		err := store.persist(ctx, false, assigned()...)
		if err != nil && ctx.Err() == nil {
			c.opt.Logger.Warn("offsets not stored", "group", group, "err", err)
		}
	})
}

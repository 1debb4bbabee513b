package engine

import (
	"context"
	"os"
	"testing"
	"time"

	"pgregory.net/rapid"

	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

// copiesModel is a log with three copies, one of which takes appends, and what was acknowledged.
type copiesModel struct {
	o     Options
	nodes [3]copyNode
	lead  int
	acked map[QueueName][]Result
}

type copyNode struct {
	heap *vfstest.Heap
	s    *Store
}

var copiesQueues = []QueueName{{"busy", 0}, {"busy", 0}, {"busy", 1}, {"%RETRY%g", 0}, {"SCHEDULE_TOPIC_XXXX", 3}}

func (m *copiesModel) open(t *rapid.T, i int, heap *vfstest.Heap) {
	n := &m.nodes[i]
	o := m.o
	o.FS = heap
	s, err := Open(modelContext(t), o)
	if err != nil {
		t.Fatalf("node %d does not come back: %v", i, err)
	}
	if cut := s.Recovery().CutBytes; cut > 0 {
		t.Fatalf("node %d has lost %d bytes: %s", i, cut, s.Recovery().CutReason)
	}
	n.heap, n.s = heap, s
}

// follow brings node i up to the leader as replication does: it starts its log again if the leader's log begins after its own end.
func (m *copiesModel) follow(t *rapid.T, i int) {
	lead, s := m.nodes[m.lead].s, m.nodes[i].s
	must := func(what string, err error) {
		if err != nil {
			t.Fatalf("node %d follows %d: %s: %v", i, m.lead, what, err)
		}
	}
	if i == m.lead {
		return
	}
	if begin := lead.Min(); s.Appended() < begin {
		if rapid.Bool().Draw(t, "as a slave does") {
			must("retract", s.Retract(modelContext(t), s.Min()))
			must("reset", s.ResetTo(begin))
		} else {
			must("restart", s.Restart(modelContext(t), begin))
		}
		s.SetConfirm(1 << 62)
		must("adopt", s.AdoptQueueOffsets(lead.DormantQueues(begin)))
	}
	for s.Appended() < lead.Written() {
		r, err := lead.ReadRaw(s.Appended(), 5000, UptoWritten)
		must("read", err)
		err = s.AppendRaw(modelContext(t), s.Appended(), r.Bytes)
		r.Release()
		must("append", err)
	}
}

// send appends one message, which must get the offset after the last one that the queue has ever had.
func (m *copiesModel) send(t *rapid.T) {
	q := rapid.SampledFrom(copiesQueues).Draw(t, "queue")
	m.nodes[m.lead].s.refuseAppends(refusedLevel, nil) // an operator has made room
	res, err := m.nodes[m.lead].s.Append(modelContext(t), record(q.Topic, q.ID, make([]byte, rapid.SampledFrom([]int{1, 500, 3000}).Draw(t, "size")), "k"))
	if err != nil {
		t.Fatalf("append: %v", err)
	}
	if want := int64(len(m.acked[q])); res.QueueOffset != want {
		t.Fatalf("node %d gives out offset %d of %v, want %d", m.lead, res.QueueOffset, q, want)
	}
	m.acked[q] = append(m.acked[q], res)
}

// check finds every acknowledged message that the log of node i still holds at its offset.
func (m *copiesModel) check(t *rapid.T, i int) {
	s := m.nodes[i].s
	if err := s.WaitDispatchedPos(modelContext(t), s.Visible()); err != nil {
		t.Fatalf("dispatch: %v", err)
	}
	for q, list := range m.acked {
		for offset, res := range list {
			if res.Pos < s.Min() || res.Pos >= s.Visible() {
				continue
			}
			r, err := s.Get(q.Topic, q.ID, int64(offset), 1, 1<<20)
			if err != nil || r.Count() != 1 || r.LastPos != res.Pos {
				t.Fatalf("node %d, %v at %d: %v at %d, %v; want %d", i, q, offset, r.Status, r.LastPos, err, res.Pos)
			}
			r.Release()
		}
	}
}

// TestCopiesModel proves that a queue offset never means two messages, and that every message which the log holds is found at its
// own, while the copies of a log take turns in leading it, expire at different times, fall behind, start again, are killed with and
// without their queue journal, lose power, have nearly full disks, and are replaced by empty ones.
func TestCopiesModel(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := &copiesModel{o: small(nil, "/s"), acked: map[QueueName][]Result{}}
		m.o.SegmentBytes = 8 << 10
		m.o.Retention.Disabled = true // rounds are run by hand
		m.o.directEntries = rapid.SampledFrom([]int{0, 1, 3}).Draw(t, "direct entries")
		for i := range m.nodes {
			m.open(t, i, vfstest.NewHeap())
		}
		t.Cleanup(func() {
			for _, n := range m.nodes {
				_ = n.s.Close()
			}
		})
		node := func(t *rapid.T) int { return rapid.IntRange(0, len(m.nodes)-1).Draw(t, "node") }
		replace := func(t *rapid.T, i int, heap *vfstest.Heap) {
			if err := m.nodes[i].s.Close(); err != nil {
				t.Fatalf("close: %v", err)
			}
			m.open(t, i, heap)
		}
		send := func(t *rapid.T) {
			for range rapid.IntRange(1, 8).Draw(t, "n") {
				m.send(t)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"send":       send,
			"send again": send,
			"follow":     func(t *rapid.T) { m.follow(t, node(t)) },
			"lead": func(t *rapid.T) {
				i := node(t)
				m.follow(t, i)
				m.lead = i
				for k := range m.nodes {
					m.follow(t, k)
				}
			},
			"retain": func(t *rapid.T) {
				s := m.nodes[node(t)].s
				if err := s.WaitDispatchedPos(modelContext(t), s.Visible()); err != nil {
					t.Fatalf("dispatch: %v", err)
				}
				for _, f := range s.files.Files() {
					if err := s.o.FS.Chtimes(f.Path(), time.Now().Add(-96*time.Hour)); err != nil && !os.IsNotExist(err) {
						t.Fatalf("expire: %v", err)
					}
				}
				c := nightCleaner(s, RetentionOptions{}, nil)
				for range rapid.IntRange(1, 3).Draw(t, "rounds") {
					if err := c.round(context.Background(), false); err != nil {
						t.Fatalf("retention: %v", err)
					}
				}
			},
			"nearly full": func(t *rapid.T) {
				m.nodes[node(t)].s.refuseAppends(refusedLevel, &DiskLevelError{Percent: 95, Limit: 90, Path: "/s"})
			},
			"checkpoint": func(t *rapid.T) {
				if err := m.nodes[node(t)].s.Checkpoint(modelContext(t)); err != nil {
					t.Fatalf("checkpoint: %v", err)
				}
			},
			"reopen": func(t *rapid.T) {
				i := node(t)
				replace(t, i, m.nodes[i].heap)
			},
			"kill": func(t *rapid.T) {
				i := node(t)
				img := m.nodes[i].heap.KillImage()
				if rapid.Bool().Draw(t, "power cut") {
					if err := m.nodes[i].s.Flush(modelContext(t)); err != nil {
						t.Fatalf("flush: %v", err)
					}
					img = m.nodes[i].heap.CrashImage(rapid.Uint64().Draw(t, "seed"))
					if err := Reboot(img, "/s"); err != nil {
						t.Fatalf("reboot: %v", err)
					}
				}
				lost := rapid.SampledFrom([]string{"nothing", "queues.journal", "queues.offsets"}).Draw(t, "lost")
				if _, err := img.Stat("/s/rmq/queues.journal"); err == nil { // else the next checkpoint would have made it
					if err := img.RemoveAll("/s/rmq/" + lost); err != nil {
						t.Fatalf("lose a file: %v", err)
					}
				}
				replace(t, i, img)
			},
			"new machine": func(t *rapid.T) {
				if i := node(t); i != m.lead {
					replace(t, i, vfstest.NewHeap())
				}
			},
			"": func(t *rapid.T) { m.check(t, m.lead) },
		})
		for i := range m.nodes {
			m.follow(t, i)
			m.check(t, i)
		}
	})
}

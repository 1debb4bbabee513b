//go:build explore

package explore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"rmq/replication"
)

func noWitness(w *world) string {
	if w.set.topology != failover {
		return "there is no witness"
	}
	return ""
}

// startWitness starts the name server, if the world has one that does not run.
func (w *world) startWitness() error {
	if ns := w.cluster.NameServer; ns != nil && !ns.Running() {
		return ns.Launch(context.Background())
	}
	return nil
}

// switchWitness kills the name server, or starts it again.
func (w *world) switchWitness() error {
	if !w.cluster.NameServer.Running() {
		return w.startWitness()
	}
	w.cluster.NameServer.Kill()
	return nil
}

// setApart cuts the link between the two nodes, or heals it. Both still reach the witness, the clients and the bucket.
func (w *world) setApart(yes bool) {
	w.apart = yes
	w.cluster.Cut(w.nodes[0].IP, w.nodes[1].IP, yes)
}

// mayBeAlone reports whether a master may have acknowledged messages with one copy. While its health says so, a
// copy at the other node does not count: that node may not take over.
func (m *machine) mayBeAlone() bool {
	if strings.Contains(strings.Join(m.Broker().Notes(), "\n"), "with one copy") {
		return true
	}
	st := m.Status()
	other := m.w.nodes[1-slices.Index(m.w.nodes, m)].Status()
	return st.Role != replication.Follower && (other.Epoch != st.Epoch || other.Written < st.Confirm)
}

// auditBucket requires that no master has found a head that its log does not name. A master writes a head only after its
// partner has confirmed the manifest that names it.
func (w *world) auditBucket() error {
	if w.set.topology == failover && w.bad == nil && strings.Contains(w.log.String(), "former master has written to the bucket") {
		return broken("second writer", "a master has found a head of another history")
	}
	return nil
}

// Proves that a master which is cut off with an upload due writes no head, although it still reaches the bucket.
func TestExploreUploadWhileCutOff(t *testing.T) {
	heads := func(w *world) (n int) {
		for _, name := range filesBelow(w.bucket.disk, bucketDir) {
			if strings.Contains(name, "/heads/") {
				n++
			}
		}
		return n
	}
	for _, set := range []string{"failover+tier", "failover+sync+tier"} {
		playSick(t, set, func(w *world) error {
			time.Sleep(10 * time.Second)
			w.cluster.NameServer.Kill() // or the slave would take over, and write heads
			w.send("plain", 0, 0, nil)
			w.setApart(true)
			before := heads(w)
			time.Sleep(time.Minute)
			if now := heads(w); before == 0 || now != before {
				return broken("second writer", "the bucket had %d heads before the partition, and has %d", before, now)
			}
			return nil
		})
	}
}

// Proves that a slave replaces a master that is killed, cut off or without power, with all that was uploaded and popped.
func TestExploreTakeover(t *testing.T) {
	for _, name := range []string{"kill leader", "isolate leader", "cut power of leader"} {
		playSick(t, "failover+sync+load+tier", func(w *world) error {
			old := w.leader()
			if err := errors.Join(w.fill(), find(name).do(w)); err != nil {
				return err
			}
			return w.replacedWithin(old, 5*time.Second, "continues alone")
		})
	}
}

//go:build sweep

package sweep

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"rmq/engine/storetool"
	"rmq/internal/base/vfs"
	"rmq/internal/broker"
	"rmq/internal/broker/ops/convert"
	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
)

// backlog fills four segments, and stops the brokers once they have replicated and uploaded them.
func backlog(w *world) {
	w.send("T", 60)
	time.Sleep(10 * time.Second)
	w.stop()
}

// corruptRecord leaves a backlog with one record of which no sound copy exists. Only that one may be lost.
func corruptRecord(w *world) {
	const seq = 5
	backlog(w)
	for _, n := range w.nodes {
		n.edit(n.segments()[0], func(b []byte) { b[bytes.Index(b, body(seq))+100] ^= 1 })
	}
	w.acked = slices.Delete(w.acked, seq, seq+1)
}

func corruptAllButLast(w *world) {
	corruptRecord(w)
	for _, n := range w.nodes[:len(w.nodes)-1] {
		n.zeroSegment()
	}
}

func onlyInBucket(w *world) {
	backlog(w)
	w.nodes[0].zeroSegment()
}

// tornEnd kills the brokers while the first one writes a frame.
func tornEnd(w *world) {
	w.send("T", 20)
	time.Sleep(70 * time.Second) // for a checkpoint
	w.send("T", 20)
	time.Sleep(50 * time.Millisecond)
	n := w.nodes[0]
	end := n.Status().Written
	w.kill()
	n.edit(n.segments()[end/segmentBytes], func(b []byte) { copy(b[end%segmentBytes:], b[:30]) })
}

// expiredSegments leaves old segments before a backlog, in the hour of deleteWhen.
func expiredSegments(w *world) {
	w.pad("T", 40)
	time.Sleep(time.Second)
	year, month, day := time.Now().Date()
	w.stopUntil(time.Date(year, month, day+4, 4, 0, 0, 0, time.Local))
	w.start()
	backlog(w)
}

// expiredObjects leaves two pages in the bucket that deleted topics have kept. T shares one of them, which must stay.
// All objects are old enough to count as orphans.
func expiredObjects(w *world) {
	w.createTopic("T", "attributes", "+reserve.time=8000")
	w.createTopic("Shared", "attributes", "+reserve.time=8760")
	w.createTopic("Alone", "attributes", "+reserve.time=700")
	for range 3 {
		w.send("T", 10)
		w.pad("Shared", 1)
		w.pad("Alone", 1)
	}
	w.evict()
	w.stopUntil(time.Now().Add(25 * time.Hour))
	idle(10 * time.Second)(w) // the leader makes the pages
	w.deleteTopic("Shared")
	w.deleteTopic("Alone")
	time.Sleep(10 * time.Second)
}

func deletedTopic(w *world) {
	w.createTopic("Deleted")
	w.pad("Deleted", 3)
	w.deleteTopic("Deleted")
	backlog(w)
}

func (w *world) deleteTopic(topic string) {
	w.insist(virtual.Request(codec.RequestDeleteTopicInBroker, "topic", topic))
}

// waiting leaves timed, delayed, half and popped messages that are due soon after the next start. then runs while they wait.
func waiting(then func(w *world)) func(w *world) {
	return func(w *world) {
		due := w.sendWaiting()
		then(w)
		w.stopUntil(due.Add(-5 * time.Second))
	}
}

func (w *world) sendWaiting() (due time.Time) {
	for _, topic := range []string{"Timed", "Delayed", "Half", popTopic} {
		w.createTopic(topic)
	}
	w.send("Timed", 4, "TIMER_DELAY_SEC", "60")
	w.send("Delayed", 4, "DELAY", "5") // the level of one minute
	w.send("Half", 4, "TRAN_MSG", "true", "PGROUP", "PG")
	w.send(popTopic, 4)
	w.insist(popRequest(4, time.Minute))
	return time.Now().Add(time.Minute)
}

// evict pads the log until only the bucket has the messages so far.
func (w *world) evict() {
	end := w.leader().Status().Written
	w.createTopic("Padding")
	w.pad("Padding", 50)
	for _, n := range w.nodes {
		must(retry(time.Second, func() error {
			if first := n.segments()[0]; path.Base(first) < fmt.Sprintf("%020d", end) {
				return fmt.Errorf("%s keeps %s", n.ID, first)
			}
			return nil
		}))
	}
}

// idle starts the brokers, and leaves them without clients for d.
func idle(d time.Duration) func(w *world) {
	return func(w *world) {
		w.start()
		time.Sleep(d)
	}
}

// offerLead asks a raft group to have a member lead, which may decline.
func (w *world) offerLead(member string) {
	must(retry(50*time.Millisecond, w.led))
	_, err := w.call(virtual.Request(codec.RequestTransferLeader, "peer", member))
	w.note("transfer to %s: %v", member, err)
}

func ledByFirst(w *world) {
	w.start()
	w.offerLead("n0")
}

// keylessLeader gives a raft group its bucket member by member. The last one is offered the lead as waiting messages come due.
// No image can hold this state: a member without the keys does not start once its log names a bucket.
func keylessLeader(w *world) {
	w.in.finish()
	for _, n := range w.nodes[1:] {
		n.set(bucketKeys)
	}
	idle(2 * time.Second)(w)
	w.offerLead("n1")
	due := w.sendWaiting()
	w.evict()
	time.Sleep(time.Until(due) - 2*time.Second)

	w.in.arm()
	w.offerLead("n0")
	for range 10 {
		time.Sleep(time.Second)
		_ = w.poll() // this leader may reject reads
	}
	w.send("Timed", 1, "TIMER_DELAY_SEC", "1")
	time.Sleep(3 * time.Second)
	last := w.nodes[0]
	last.stop()
	last.set(bucketKeys)
	last.start()
}

// runTool repeats a command until it succeeds, as an operator does, and starts the broker on the result after the fault.
func (w *world) runTool(tool func(source storetool.Options) error) {
	err := retry(restartPause, func() error {
		err := tool(storetool.Options{FS: w.nodes[0].mount(w.nodes[0].Disk), Dir: "/store"})
		w.note("the tool exits: %v", err)
		return err
	})
	if err != nil {
		failf("unavailable: the tool keeps failing: %w", err)
	}
	w.in.finish()
	w.start()
}

func convertStore(w *world) {
	n := w.nodes[0]
	n.Conf.Set(raft.Keys("a", 0, []string{n.Peer})...)
	n.Store = "/converted"
	member, err := n.Settings()
	must(err)
	w.runTool(func(source storetool.Options) error {
		_, err := broker.Convert(context.Background(), convert.ConvertOptions{Source: source, Member: member.Get()})
		return err
	})
}

func repair(o storetool.RepairOptions) func(w *world) {
	return func(w *world) {
		n := w.nodes[0]
		w.runTool(func(source storetool.Options) error {
			if !o.InPlace {
				must(n.Disk.RemoveAll(o.To))
			}
			report, err := storetool.Repair(context.Background(), source, o)
			if err != nil {
				return err
			}
			if !report.Verified.OK() {
				return errors.New("the result has faults")
			}
			n.Store = report.Dir
			return nil
		})
	}
}

const segmentBytes = 65536

// segments returns the files of the log, oldest first.
func (n *node) segments() []string {
	return slices.DeleteFunc(filesBelow(n.Disk, "/store"), func(name string) bool {
		return !strings.Contains(name, "/commitlog/0")
	})
}

// zeroSegment overwrites the second segment with zeros.
func (n *node) zeroSegment() {
	n.edit(n.segments()[1], func(b []byte) { clear(b) })
}

func (n *node) edit(name string, change func(b []byte)) {
	b, err := vfs.ReadFile(n.Disk, name)
	must(err)
	change(b)
	f, err := n.Disk.OpenFile(name, os.O_RDWR, 0)
	must(err)
	_, err = f.WriteAt(b, 0)
	must(errors.Join(err, f.Sync(), f.Close()))
}

func filesBelow(fsys vfs.FS, dir string) (names []string) {
	entries, _ := fsys.ReadDir(dir) // a missing directory has none
	for _, e := range entries {
		if name := path.Join(dir, e.Name()); e.IsDir() {
			names = append(names, filesBelow(fsys, name)...)
		} else {
			names = append(names, name)
		}
	}
	return names
}

// matching returns the files of the first node and of the bucket whose names contain part.
func (w *world) matching(part string) []string {
	all := append(filesBelow(w.nodes[0].Disk, "/store"), filesBelow(w.bucket, bucketDir)...)
	return slices.DeleteFunc(all, func(name string) bool { return !strings.Contains(name, part) })
}

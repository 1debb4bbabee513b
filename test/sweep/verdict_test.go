//go:build sweep

package sweep

import (
	"errors"
	"fmt"
	"time"

	"rmq/internal/lab/virtual"
	"rmq/internal/wire/codec"
)

// judge lets the fault pass, and fails unless every acknowledged message is delivered: to the consumer group that ran during
// the fault, and to a new one after a restart, which empties the caches.
func (w *world) judge() {
	w.note("during the fault the group lacks: %v", w.consume())
	w.in.finish()
	w.note("the fault has passed")

	// The group would miss these if a queue used its offsets again.
	for _, topic := range w.topics() {
		w.send(topic, 1)
	}
	skipped := w.consume()
	must(retry(time.Second, w.serving))

	w.stop()
	w.start()
	must(retry(100*time.Millisecond, w.serving))
	if w.readAll() != nil {
		// A scrub may bring filled records back.
		w.insist(virtual.Request(codec.RequestScrub))
		if err := retry(5*time.Second, w.readAll); err != nil {
			failf("lost: %w", err)
		}
	}
	if skipped != nil {
		failf("skipped: the store has them, but the group lacks %w", skipped)
	}
}

// consume polls until the group has every message. It begins the moment that a node leads, when a broker knows least.
func (w *world) consume() error {
	if err := retry(50*time.Millisecond, w.led); err != nil {
		return err
	}
	return retry(time.Second, func() error {
		return w.lacks(w.got, w.poll())
	})
}

// readAll reads every topic from its beginning.
func (w *world) readAll() (err error) {
	got := map[sent]bool{}
	for _, topic := range w.topics() {
		_, pullErr := w.pull("auditor", topic, 0, got)
		err = errors.Join(err, pullErr)
	}
	return w.lacks(got, err)
}

// lacks describes the acknowledged messages that are not in got, with the error of the last read. It returns nil if there are none.
func (w *world) lacks(got map[sent]bool, last error) error {
	byTopic := map[string]int{}
	total := 0
	for _, m := range w.acked {
		if !got[m] {
			byTopic[m.topic]++
			total++
		}
	}
	if total == 0 {
		return nil
	}
	return errors.Join(fmt.Errorf("%d of %d messages, %v", total, len(w.acked), byTopic), last)
}

func (w *world) led() error {
	if !w.leader().Leads() {
		return errors.New("unavailable: no node leads")
	}
	return nil
}

// serving returns nil if all nodes have started, and one leads.
func (w *world) serving() error {
	for _, n := range w.nodes {
		if !n.Running() {
			return fmt.Errorf("unavailable: %s does not start", n.ID)
		}
	}
	return w.led()
}

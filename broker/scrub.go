package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"rmq/engine"
	"rmq/remoting/protocol"
)

// healingStore is a store that repairs itself.
type healingStore interface {
	Scrub(acceptLoss bool) error
	ScrubStatus() engine.ScrubStatus
	Unrepaired() (engine.Corruption, bool)
}

// scrubOwn verifies the files of the broker and of replication, for the store's scrubber.
func (b *Broker) scrubOwn(context.Context) (repaired int, err error) {
	// The lock keeps a stop from closing what is being checked.
	b.scrubbing.Lock()
	defer b.scrubbing.Unlock()
	if !b.serving.Load() {
		return 0, nil
	}
	repaired, err = b.checkCopies()
	if s, ok := b.store.(interface{ CheckFiles() (int, error) }); ok {
		n, bad := s.CheckFiles()
		repaired += n
		err = errors.Join(err, bad)
	}
	b.damage.filesRepaired.Add(int64(repaired))
	return repaired, err
}

// scrub answers SCRUB.
func (p *processors) scrub(_ *exchange, h *protocol.ScrubHeader) error {
	s, ok := p.store.(healingStore)
	if !ok {
		return remark("the store of this broker has no scrubber")
	}
	return s.Scrub(h.AcceptLoss)
}

// waitsAtCorruption describes the corruption at which readers wait, or returns "".
func (b *Broker) waitsAtCorruption() string {
	s, ok := b.store.(healingStore)
	if !ok {
		return ""
	}
	c, waits := s.Unrepaired()
	if !waits {
		return ""
	}
	return fmt.Sprintf("the log is corrupt at %d, and readers have waited there for %v (%v): "+
		"start the replica, or give the messages up with mqadmin scrub --accept-loss",
		c.Pos, time.Since(c.Since).Round(time.Second), c.Err)
}

// scrubStatus describes the scrubber and the corruption so far. It is zero for a store that does not heal.
func (b *Broker) scrubStatus() (st protocol.ScrubStatus, read int64) {
	s, ok := b.store.(healingStore)
	if !ok {
		return st, 0
	}
	scrub, stats := s.ScrubStatus(), b.store.Stats()
	cycle := func(c engine.ScrubCycle) protocol.ScrubCycle {
		if c.Began.IsZero() {
			return protocol.ScrubCycle{}
		}
		out := protocol.ScrubCycle{
			Began:      c.Began.UnixMilli(),
			Percent:    100,
			Bytes:      c.Bytes,
			Repaired:   c.Repaired,
			Lost:       c.Lost,
			Unrepaired: c.Unrepaired,
			Error:      c.Error,
		}
		if !c.Ended.IsZero() {
			out.Ended = c.Ended.UnixMilli()
		} else if c.Pos < c.End && stats.Min < c.End {
			out.Percent = int(100 * max(c.Pos-stats.Min, 0) / (c.End - stats.Min))
		}
		return out
	}
	return protocol.ScrubStatus{
		Cycles:         scrub.Cycles,
		Current:        cycle(scrub.Current),
		Last:           cycle(scrub.Last),
		BytesPerSecond: scrub.BytesPerSecond,
		Repaired:       stats.Repairs + stats.QueueRebuilds + stats.IndexRebuilds + b.damage.filesRepaired.Load(),
		Lost:           stats.Losses,
		Waiting:        b.waitsAtCorruption(),
	}, scrub.Bytes
}

// aboutScrubber adds the status of the scrubber to t, the table of runtimeInfo.
func (p *processors) aboutScrubber(t map[string]string) {
	st, _ := p.scrubStatus()
	text, _ := json.Marshal(st) // it has only numbers and strings
	t[protocol.ScrubKey] = string(text)
}

// Corruption and the scrubber.
var (
	descRepaired = desc("rmq_corruptions_repaired_total",
		"Corrupt ranges of the log, queues and other files that were repaired from a sound copy.")
	descLostRanges = desc("rmq_corruptions_lost_total",
		"Corrupt ranges of the log of which no replica had a sound copy. Their messages are lost.")
	descUnrepaired = desc("rmq_corruptions_unrepaired",
		"Corruption that remains: what the last cycle of the scrubber has left, or 1 while readers wait for a repair.")
	descScrubBytes = desc("rmq_scrub_read_bytes_total", "Bytes that the scrubber has read.")
	descScrubAge   = desc("rmq_scrub_age_seconds",
		"Time since the last complete cycle of the scrubber began; without one, since the broker started.")
)

// scrubber collects the metrics of corruption and the scrubber.
func (m collection) scrubber() {
	st, read := m.scrubStatus()
	m.counter(descRepaired, st.Repaired)
	m.counter(descLostRanges, st.Lost)
	m.counter(descScrubBytes, read)

	unrepaired := st.Last.Unrepaired
	if st.Waiting != "" {
		unrepaired = max(unrepaired, 1)
	}
	m.gauge(descUnrepaired, float64(unrepaired))

	since := m.Stats.Boot
	if st.Last.Began > 0 {
		since = time.UnixMilli(st.Last.Began)
	}
	m.gauge(descScrubAge, m.clock().Sub(since).Seconds())
}

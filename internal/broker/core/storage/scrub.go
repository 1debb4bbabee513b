package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"rmq/engine"
	"rmq/internal/broker/core/metrics"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/evidence"
	"rmq/internal/wire/codec"
)

// scrubOwn verifies the files of the broker and of replication, for the store's scrubber.
func (svc *Service) scrubOwn(context.Context) (repaired int, err error) {
	// The lock keeps a stop from closing what is being checked.
	svc.scrubbing.Lock()
	defer svc.scrubbing.Unlock()
	if !svc.Serving.Load() {
		return 0, nil
	}
	checks := slices.Concat([]func() (int, error){svc.tables.CheckCopies}, svc.Checks)
	if s := svc.lead.Can.Checker; s != nil {
		checks = append(checks, s.CheckFiles)
	}
	for _, check := range checks {
		n, bad := check()
		repaired += n
		err = errors.Join(err, bad)
	}
	svc.store.Damage.FilesRepaired.Add(int64(repaired))
	return repaired, err
}

// scrub answers SCRUB.
func (svc *Service) scrub(_ *rpc.Exchange, h *codec.ScrubHeader) error {
	return svc.store.Scrub(h.AcceptLoss)
}

// WaitsAtCorruption describes the corruption at which readers wait, or returns "".
func (svc *Service) WaitsAtCorruption() string {
	c, waits := svc.store.Unrepaired()
	if !waits {
		return ""
	}
	return fmt.Sprintf("the log is corrupt at %d, and readers have waited there for %v (%v): "+
		"start the replica, or give the messages up with mqadmin scrub --accept-loss",
		c.Pos, time.Since(c.Since).Round(time.Second), c.Err)
}

// scrubStatus describes the scrubber and the corruption so far.
func (svc *Service) scrubStatus() (st codec.ScrubStatus, read int64) {
	scrub := svc.store.ScrubStatus()
	stats := svc.store.Stats()
	cycle := func(c engine.ScrubCycle) codec.ScrubCycle {
		if c.Began.IsZero() {
			return codec.ScrubCycle{}
		}
		out := codec.ScrubCycle{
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
	return codec.ScrubStatus{
		Cycles:         scrub.Cycles,
		Current:        cycle(scrub.Current),
		Last:           cycle(scrub.Last),
		BytesPerSecond: scrub.BytesPerSecond,
		Repaired:       stats.Repairs + stats.QueueRebuilds + stats.IndexRebuilds + svc.store.Damage.FilesRepaired.Load(),
		Lost:           stats.Losses,
		Waiting:        svc.WaitsAtCorruption(),
	}, scrub.Bytes
}

// Describe adds the status of the scrubber to t, the table of runtimeInfo.
func (svc *Service) Describe(t map[string]string) {
	st, _ := svc.scrubStatus()
	text, _ := json.Marshal(st) // it has only numbers and strings
	t[codec.ScrubKey] = string(text)
}

// Corruption and the scrubber.
var (
	descRepaired = metrics.Desc("rmq_corruptions_repaired_total",
		"Corrupt ranges of the log, queues and other files that were repaired from an intact copy.")
	descLostRanges = metrics.Desc("rmq_corruptions_lost_total",
		"Corrupt ranges of the log of which no replica had an intact copy. Their messages are lost.")
	descUnrepaired = metrics.Desc("rmq_corruptions_unrepaired",
		"Corruption that remains: what the last cycle of the scrubber has left, or 1 while readers wait for a repair.")
	descFinalActs = metrics.Desc("rmq_final_acts_total",
		"Data that the broker has deleted, overwritten or skipped, in the unit of each act (see DURABILITY.md).", "act")
	descScrubBytes = metrics.Desc("rmq_scrub_read_bytes_total", "Bytes that the scrubber has read.")
	descScrubAge   = metrics.Desc("rmq_scrub_age_seconds",
		"Time since the last complete cycle of the scrubber began; without one, since the broker started.")
)

// Collect emits the metrics of corruption and the scrubber.
func (svc *Service) Collect(m metrics.Scrape) {
	st, read := svc.scrubStatus()
	m.Counter(descRepaired, st.Repaired)
	m.Counter(descLostRanges, st.Lost)
	m.Counter(descScrubBytes, read)
	for act := range evidence.Acts {
		m.Counter(descFinalActs, act.Total(svc.Log), act.String())
	}

	unrepaired := st.Last.Unrepaired
	if st.Waiting != "" || svc.store.Damage.WaitsForDisk() {
		unrepaired = max(unrepaired, 1)
	}
	m.Gauge(descUnrepaired, float64(unrepaired))
	m.Gauge(descScrubAge, svc.scrubAge(&st).Seconds())
}

// AwaitScrub returns when the scrubber no longer checks the files of a broker that has stopped serving.
func (svc *Service) AwaitScrub() {
	svc.scrubbing.Lock()
	defer svc.scrubbing.Unlock()
}

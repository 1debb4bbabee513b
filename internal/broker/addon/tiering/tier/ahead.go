package tier

import (
	"context"
	"time"
)

// Read-ahead needs no state for a reader. A batch marks its first run, and the reader that reaches the mark begins the
// next batch:
//
//	reader ─►│▓ batch 1 │▓  batch 2      │      batch 3      │      ▓: the mark
//	          starts 2   starts 3

const (
	leastBatch = 256 << 10
	mostBatch  = 8 << 20
	batchRuns  = 48      // bounds the requests of a batch, if runs are small
	getBytes   = 1 << 20 // adjacent runs share a request up to this size; larger batches are fetched in parallel
	// abandoned is the time after which unread runs no longer count against the budget of read-ahead.
	abandoned = 10 * time.Second
)

// batch is the next part of a queue to fetch.
type batch struct {
	want
	bytes int64
}

// taken notes that a reader has reached an item, and returns the batch to begin, or nil. Batches grow while the reader
// is close behind them, and shrink if they wait for it.
func (c *cache) taken(it *item) *batch {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveAhead(it)
	b := it.next
	it.next = nil
	switch {
	case b == nil:
	case it.inLoaded == nil || time.Since(it.since) < 200*time.Millisecond:
		b.bytes = min(2*b.bytes, mostBatch)
	case time.Since(it.since) > 2*time.Second:
		b.bytes = max(b.bytes/2, leastBatch)
	}
	return b
}

// leaveAhead is called with mu held.
func (c *cache) leaveAhead(it *item) {
	if it.inAhead != nil {
		c.ahead.Remove(it.inAhead)
		it.inAhead = nil
		c.unread -= it.key.span.Len
	}
}

// requestAhead adds items for the front of runs, as far as half of the cache allows, and marks the first with the batch
// that follows them. It returns those that the caller must fetch.
func (c *cache) requestAhead(runs []Run, b batch) (items []*item) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.ahead.Len() > 0 && time.Since(itemAt(c.ahead.Front()).since) > abandoned {
		c.leaveAhead(itemAt(c.ahead.Front()))
	}

	var first *item
	for _, r := range runs {
		key := itemKey{r.key, r.span}
		it := c.items[key]
		if it == nil {
			if c.unread+r.span.Len > c.limit/2 || c.loading >= maxLoading/4 {
				break
			}
			if it = c.add(key); it == nil {
				break
			}
			it.inAhead = c.ahead.PushBack(it)
			c.unread += r.span.Len
			items = append(items, it)
		}
		if first == nil {
			first = it
		}
		b.offset = r.Next
	}
	if first != nil {
		first.next = &b
	}
	return items
}

// readAhead begins a batch. Its errors are left to the reader, which meets them again.
func (t *Tier) readAhead(m *Manifest, b batch) {
	// With its index in the cache the batch is requested before the reader can get there.
	if runs, err := t.runsOf(noWait, m, b); err == nil {
		t.fetchRuns(m, t.cache.requestAhead(runs, b))
		return
	}
	t.tasks.TryGo("tier-ahead", func(context.Context) error {
		ctx, cancel := t.patient()
		defer cancel()
		runs, _ := t.runsOf(ctx, m, b)
		t.fetchRuns(m, t.cache.requestAhead(runs, b))
		return nil
	})
}

// runsOf returns the runs of a batch; with an error the first of them.
func (t *Tier) runsOf(ctx context.Context, m *Manifest, b batch) (runs []Run, err error) {
	for {
		found, err := t.seek(ctx, m, b.want, batchRuns)
		if len(found) == 0 {
			return runs, err
		}
		for _, r := range found {
			runs = append(runs, r)
			b.offset = r.Next
			if b.bytes -= r.span.Len; b.bytes <= 0 || len(runs) == batchRuns {
				return runs, nil
			}
		}
	}
}

// fetchRuns requests items, adjacent ones together.
func (t *Tier) fetchRuns(m *Manifest, items []*item) {
	for len(items) > 0 {
		first := items[0].key
		spans := []Span{first.span}
		for _, it := range items[1:] {
			last := spans[len(spans)-1]
			end := last.Off + last.Len
			if it.key.object != first.object || it.key.span.Off != end || end-first.span.Off >= getBytes {
				break
			}
			spans = append(spans, it.key.span)
		}
		group := items[:len(spans)]
		items = items[len(spans):]

		fetch := func(ctx context.Context) error {
			done := 0
			err := t.remote(m).getSpans(ctx, first.object, spans, func(i int, b []byte) {
				records, err := splitRecords(b)
				t.cache.finish(group[i], records, runGrowth*int64(len(b)), err)
				done++
			})
			if err != nil {
				t.failed(ctx, readFailure, err)
			}
			for _, it := range group[done:] {
				t.cache.finish(it, nil, 0, err)
			}
			return nil
		}
		if !t.tasks.TryGo("tier-get", fetch) {
			_ = fetch(t.tasks.Context()) // that has ended, so the items fail at once
		}
	}
}

package harness

import (
	"context"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/measure/results"
)

const (
	settledDirty  = 64 << 20 // dirty bytes in the page cache that still count as idle
	quietPerCheck = 1 << 20  // device bytes in settleCheck that still count as idle
	settleCheck   = 100 * time.Millisecond
	settlePatient = 2 * time.Second // beyond Workload.Settle: a disk that others use never becomes quiet
	// discardPatient replaces it while the disk discards blocks, which it does for long after a large store was deleted.
	discardPatient = 20 * time.Second
)

// settle waits until the page cache has written back the dirty pages of others and the disk is quiet.
func (p *partRun) settle(ctx context.Context) error {
	end := p.phase(results.PhaseSettle)
	if p.wl.Settle > 0 {
		_ = vfs.OS.SyncFS(p.dir) // also commits the deletion of earlier stores
	}

	began := time.Now()
	last := p.disk.Read()
	for quietSince, discarded := began, began; time.Since(quietSince) < p.wl.Settle; {
		if time.Since(discarded) > settlePatient+p.wl.Settle {
			end("the disk never became quiet")
			return nil
		}
		if err := pause(ctx, settleCheck); err != nil {
			return err
		}
		now := p.disk.Read()
		written := diff(last.WriteBytes, now.WriteBytes)
		dirty := dirtyBytes()
		discards := now.DiscardBytes-last.DiscardBytes > quietPerCheck
		if discards && time.Since(began) < discardPatient {
			discarded = time.Now()
		}
		if discards || written != nil && *written > quietPerCheck || dirty != nil && *dirty > settledDirty {
			quietSince = time.Now()
		}
		last = now
	}
	end("")
	return nil
}

package engine

import (
	"bytes"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/disk"
	"rmq/engine/internal/enginetest"
	"rmq/engine/internal/layout"
	"rmq/engine/internal/repair"
	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/lab/labtest"
)

// A power cut keeps any of the sectors that were not synced, so sound records may follow a hole. In both flush modes
// that is the end of the log: the start needs no replica, reports no loss, and leaves no hole. Only under synchronous
// flush a node with replicas has to catch up first.
func TestPowerCutIsNotCorruption(t *testing.T) {
	seed := labtest.Seed(t)
	withSample(t, func(t *testing.T, sm *sample) {
		away := &heapReplica{}
		away.away.Store(true)
		holes := 0
		for i := range uint64(40) {
			o, text := healing(sm.killed.CrashImage(seed+i), []Replica{away}[:i%2]...)
			o.Flush = []FlushMode{AsyncFlush, SyncFlush}[i/2%2]
			o.Rebooted = true
			s := open(t, o)
			rep := s.Recovery()
			if rep.Dropped != nil {
				require.True(t, rep.Dropped.PowerCut && o.Flush == SyncFlush && i%2 == 1, text)
			}
			require.NotContains(t, text.String(), "level=ERROR")
			found := scanAll(t, s)
			for _, r := range sm.records {
				require.Equal(t, r.Pos < rep.End, found[r.Pos], "the record at %d: %s", r.Pos, text)
			}
			if o.Flush == SyncFlush && rep.CutRecords > 0 {
				holes++
			}
			require.NoError(t, s.Close())
		}
		require.Positive(t, holes, "no cut left records after a hole")
	})
}

// Under synchronous flush the records after the last saved position may be acknowledged. A flipped bit in one of them
// is corruption also after a reboot, and also if the record has zeros at the end of a sector as a torn one has.
func TestBitAfterPowerCut(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		tried := 0
		for _, r := range sm.records[90 : len(sm.records)-1] {
			end := r.Pos - r.Pos%disk.SectorBytes + disk.SectorBytes
			if end-8 < r.Pos || !bytes.Equal(logBytes(t, sm.killed, end-8, 8), disk.ZeroPage[:8]) {
				continue
			}
			tried++
			heap := sm.killed.KillImage()
			flipBit(t, heap, r.Pos+100)
			o, text := healing(heap)
			o.Flush = SyncFlush
			o.Rebooted = true
			require.NoError(t, open(t, o).Close())
			require.Contains(t, text.String(), "are lost", "the record at %d", r.Pos)
		}
		require.Positive(t, tried, "no header has zeros at the end of a sector")
	})
}

// The checksums of an index file are not synced. Those that a power cut has torn do not outlive the next start.
func TestTornIndexSums(t *testing.T) {
	heap := vfstest.NewHeap()
	o := small(heap, "/s")
	s := open(t, o)
	fill(t, s, 1, 100)
	require.NoError(t, s.Close())
	dir := path.Join(layout.OwnDir(o.Dir), layout.IndexSums)
	files := enginetest.List(t, heap, dir)
	name := path.Join(dir, files[0].Name())
	require.NoError(t, repair.SetLength(heap, name, 20))

	require.NoError(t, open(t, o).Close())
	if b, err := vfs.ReadFile(heap, name); err == nil {
		_, ok := vfs.Unseal(b)
		require.True(t, ok)
	}
}

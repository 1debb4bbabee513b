package engine

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
	"rmq/internal/base/vfs/vfstest"
)

// Proves that the scrubber reports a call that the system rejects, and does not take it for corruption.
func TestScrubberRewritesNothingAfterRejectedCall(t *testing.T) {
	withSample(t, func(t *testing.T, sm *sample) {
		fsys := vfstest.NewFaulty(sm.stopped)
		o, _ := healing(fsys)
		s := open(t, o)
		fsys.Add(vfstest.Rule{Op: vfs.OpOpen, Match: segmentName(0), Err: syscall.EMFILE})
		s.heal.Scrub(false)
		time.Sleep(10 * time.Second) // virtual
		require.Contains(t, s.heal.ScrubStatus().Last.Error, syscall.EMFILE.Error())
		require.Zero(t, s.Stats().Repairs)
		require.NoError(t, s.Close())
	})
}

package layout

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/engine/internal/enginetest"
	"rmq/internal/base/vfs/vfstest"
	"rmq/internal/disk/format"
)

// TestStatePowerCut proves that a cut at any call leaves the last saved state or the one being
// saved, never none, once the first one is down.
func TestStatePowerCut(t *testing.T) {
	h := vfstest.NewHeap()
	f := vfstest.NewFaulty(h)
	require.NoError(t, f.MkdirAll("/s/rmq", 0o755))
	file, err := OpenState(f, "/s/rmq", nil)
	require.NoError(t, err)
	require.NoError(t, file.Save(StoreState{Flushed: 1}))
	require.NoError(t, h.SyncFS("/"))
	saved := int64(1)
	cut := func() {
		for seed := range uint64(20) {
			st, err := LoadState(h.CrashImage(seed), "/s/rmq")
			require.NoError(t, err)
			require.NotNil(t, st)
			require.GreaterOrEqual(t, st.Flushed, saved)
			require.LessOrEqual(t, st.Flushed, saved+1)
		}
	}
	f.Before(func(vfstest.Call) { cut() })
	for i := int64(2); i < 10; i++ {
		require.NoError(t, file.Save(StoreState{Flushed: i, Clean: i%2 == 0}))
		saved = i
	}
	cut()
	require.NoError(t, file.Close())
	st, err := LoadState(h, "/s/rmq")
	require.NoError(t, err)
	require.EqualValues(t, 9, st.Flushed)

	file, err = OpenState(f, "/s/rmq", st)
	require.NoError(t, err)
	require.NoError(t, file.Save(StoreState{Flushed: 10}))
	require.NoError(t, file.Close())
	require.Empty(t, h.OpenFiles())
}

// TestStateDamage proves that one damaged slot falls back to the other, that two are an error, and
// that no file is none.
func TestStateDamage(t *testing.T) {
	h := vfstest.NewHeap()
	st, err := LoadState(h, "/s/rmq")
	require.NoError(t, err)
	require.Nil(t, st)
	require.NoError(t, h.MkdirAll("/s/rmq", 0o755))
	file, err := OpenState(h, "/s/rmq", nil)
	require.NoError(t, err)
	require.NoError(t, file.Save(StoreState{Flushed: 7}))
	require.NoError(t, file.Save(StoreState{Flushed: 8}))
	require.NoError(t, file.Close())
	whole := enginetest.ReadWhole(t, h, "/s/rmq/state")
	hurt := func(offs ...int) string {
		b := append([]byte{}, whole...)
		for _, off := range offs {
			b[off] ^= 1
		}
		return string(b)
	}
	seen := map[int64]bool{}
	for off := 0; off < len(whole); off += 7 {
		enginetest.PutFile(t, h, "/s/rmq/state", hurt(off))
		st, err := LoadState(h, "/s/rmq")
		require.NoError(t, err)
		seen[st.Flushed] = true
	}
	require.Equal(t, map[int64]bool{7: true, 8: true}, seen)
	enginetest.PutFile(t, h, "/s/rmq/state", hurt(9, StateSlotBytes+9))
	_, err = LoadState(h, "/s/rmq")
	require.ErrorIs(t, err, errStateDamaged)
	enginetest.PutFile(t, h, "/s/rmq/state", "")
	_, err = LoadState(h, "/s/rmq")
	require.ErrorIs(t, err, errStateDamaged)
}

// TestCheckpointFile proves that the stock checkpoint reads back as written, is one page long, and
// that its checksum tells a change from outside.
func TestCheckpointFile(t *testing.T) {
	fs := vfstest.NewHeap()
	require.NoError(t, fs.MkdirAll("store", 0o755))
	c := NewCheckpointFile(fs, "store")
	page, sum, err := c.Load()
	require.NoError(t, err)
	require.Zero(t, page)
	require.Zero(t, sum)
	want := format.CheckpointPage{Physic: 1, Logics: 2, Index: 3, MasterFlushed: 4, Confirm: 5}
	require.NoError(t, c.Save(want))
	page, sum, err = c.Load()
	require.NoError(t, err)
	require.Equal(t, want, page)
	require.Equal(t, c.Sum(want), sum)
	require.Len(t, enginetest.ReadWhole(t, fs, "store/checkpoint"), format.CheckpointBytes)
	enginetest.Overwrite(t, fs, "store/checkpoint", 15, []byte{9})
	_, other, err := c.Load()
	require.NoError(t, err)
	require.NotEqual(t, sum, other)
}

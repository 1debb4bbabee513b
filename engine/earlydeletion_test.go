package engine

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/vfs"
)

// sharedDisk has room for 200 segments of 100 bytes. Its free space is a function of the seconds since the start, and of the
// seconds at which segments were deleted.
type sharedDisk struct {
	fakeTarget
	began   time.Time
	deleted []float64
	free    func(now float64, deleted []float64) int
}

func (d *sharedDisk) usage() ([]vfs.Usage, error) {
	free := int64(d.free(time.Since(d.began).Seconds(), d.deleted))
	return []vfs.Usage{{Total: 20000, Free: free, Avail: free}}, nil
}

func (d *sharedDisk) retire(a segmentAge) error {
	d.deleted = append(d.deleted, time.Since(d.began).Seconds())
	return d.fakeTarget.retire(a)
}

// Proves that early deletion stops where it frees nothing, and goes on in the harmless cases that look the same. It aims at 3000
// free bytes.
func TestEarlyDeletionMustFreeSpace(t *testing.T) {
	for name, tc := range map[string]struct {
		free    func(now float64, deleted []float64) int
		want    int
		stopped bool
	}{
		"own blocks": {want: 8, free: func(_ float64, d []float64) int { return 2200 + 100*len(d) }},
		"compressed": {want: 40, free: func(_ float64, d []float64) int { return 2200 + 20*len(d) }},
		// More than 8, because deletion goes on while space is still on its way.
		"freed late": {want: 15, free: func(now float64, d []float64) int {
			for len(d) > 0 && d[len(d)-1] > now-15 {
				d = d[:len(d)-1]
			}
			return 2200 + 100*len(d)
		}},
		"another program takes the first gains": {want: 10, free: func(_ float64, d []float64) int { return 2200 + 100*max(len(d)-2, 0) }},
		"snapshot":                              {want: 3, stopped: true, free: func(float64, []float64) int { return 2200 }},
		"snapshot beside temporary files": {want: 6, stopped: true, free: func(now float64, _ []float64) int {
			return 2200 - int(now)/7%2*300
		}},
		"snapshot removed after the log has grown": {want: 18, free: func(now float64, d []float64) int {
			if now < 300 {
				return 2200 - min(int(now)/10, 10)*100
			}
			return 1200 + 100*len(d)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				d := &sharedDisk{began: time.Now(), free: tc.free}
				d.files = aged(time.Now(), make([]int, 100)...)
				d.at = 1 << 40
				var o RetentionOptions
				o.ensureDefaults()
				c := newCleaner(d, o, time.Now, nil)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour+time.Second)
				defer cancel()
				require.NoError(t, c.run(ctx, func(err error) { t.Error(err) }))
				require.InDelta(t, tc.want, len(d.deleted), 1)
				require.Equal(t, tc.stopped, c.early.stopped.Load())
			})
		})
	}
}

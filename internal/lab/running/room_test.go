package running

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that the room follows each broker's own thresholds, from the figures as rmq and Apache RocketMQ print them.
func TestRoom(t *testing.T) {
	const half = "Total : 100.0 GiB, Free : 50.0 GiB."
	type keys = map[string]string
	for name, c := range map[string]struct {
		capacity, ratio string
		keys            keys
		wantGiB         float64
	}{
		"defaults":            {half, "0.5", nil, 28.25},
		"lower threshold":     {half, "0.5", keys{"diskSpaceCleanForciblyRatio": "60"}, 6.25},
		"clamped threshold":   {half, "0.5", keys{"diskSpaceCleanForciblyRatio": "99"}, 28.25},
		"beyond it":           {half, "0.5", keys{"diskSpaceWarningLevelRatio": "40"}, 0},
		"never deletes early": {half, "0.5", keys{"cleanFileForciblyEnable": "false"}, 33.04},
		"retention by size":   {half, "0.5", keys{"fileReservedSize": "2G"}, 1.25},
		"new German Apache":   {"Total : 100,0 GiB, Free : 50,0 GiB.", "-1.0", nil, 28.25},
		"reserved blocks":     {"Total : 500.0 GiB, Free : 450.0 GiB.", "0.5", nil, 29.25},
		"no further segment":  {"Total : 100.0 GiB, Free : 18.0 GiB.", "0.82", nil, 0.25},
	} {
		u, err := usageOf(keys{"commitLogDirCapacity": c.capacity, "commitLogDiskRatio": c.ratio, "commitLogMaxOffset": "805306368"})
		require.NoError(t, err, name)
		room, _ := limitsOf(c.keys).room(u, 1, 0)
		require.InDelta(t, c.wantGiB, float64(room)/(1<<30), 0.01, name)
	}
}

// Proves that a slave counts with its lag, and that a broker without figures is named.
func TestFullestNodeDecides(t *testing.T) {
	disk := func(end int64) *usage { return &usage{totalBytes: 1 << 40, usableBytes: 1 << 40, end: end} }
	_, unread := usageOf(nil)
	g := Guard{masters: 2, nodes: []*node{
		{set: "a", addr: "master:1", limits: new(limitsOf(nil)), usage: disk(700)},
		{set: "a", addr: "slave:1", limits: new(limitsOf(map[string]string{"fileReservedSize": "1000"})), usage: disk(100)},
		{set: "b", addr: "silent:1", err: unread},
	}}
	room := g.Room()
	require.EqualValues(t, 2*300, room.Bytes)
	require.Contains(t, room.Why, "slave:1")
	require.Len(t, room.Unread, 1)
	require.Contains(t, room.Unread[0], "cannot read the disk usage of broker b (silent:1)")
}

//go:build drills

package memory

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/cluster"
)

// cgroup is the control group of one broker.
type cgroup struct {
	dir string
	v2  bool
}

// confine gives a node a program that starts in a new control group, and so finds its limit as in a container.
func confine(t *testing.T, n *cluster.Node, limit int64) cgroup {
	own, err := os.ReadFile("/proc/self/cgroup")
	require.NoError(t, err)
	// In version 2 a group with processes cannot have limited children.
	g := cgroup{dir: "/sys/fs/cgroup", v2: true}
	for line := range strings.Lines(string(own)) {
		if _, path, ok := strings.Cut(strings.TrimSpace(line), ":memory:"); ok {
			g = cgroup{dir: "/sys/fs/cgroup/memory" + path}
		}
	}
	g.dir, err = os.MkdirTemp(g.dir, "rmq-") //nolint:usetesting // it makes a control group
	require.NoError(t, err)
	t.Cleanup(func() {
		if n.Running() {
			n.Kill()
		}
		require.NoError(t, os.Remove(g.dir))
	})
	file := "memory.limit_in_bytes"
	if g.v2 {
		file = "memory.max"
	}
	require.NoError(t, os.WriteFile(filepath.Join(g.dir, file), []byte(strconv.FormatInt(limit, 10)), 0))

	broker, err := programs.Path("mqbroker")
	require.NoError(t, err)
	broker, err = filepath.Abs(broker)
	require.NoError(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\necho $$ >'%s/cgroup.procs' && exec '%s' \"$@\"\n", g.dir, broker)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "mqbroker"), []byte(script), 0o755))
	n.Use(cluster.Programs{Dir: dir})
	return g
}

// anonymous returns the bytes that the kernel cannot reclaim.
func (g cgroup) anonymous() int64 {
	text, _ := os.ReadFile(filepath.Join(g.dir, "memory.stat"))
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); name == "rss" || name == "anon" {
			n, _ := strconv.ParseInt(value, 10, 64)
			return n
		}
	}
	return 0
}

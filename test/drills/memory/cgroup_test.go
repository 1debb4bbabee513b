//go:build drills

package memory

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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

// pinned returns the bytes that the kernel cannot reclaim: anonymous memory, its own for the group, and that of sockets.
func (g cgroup) pinned(pid int) map[string]float64 {
	stat := figures(filepath.Join(g.dir, "memory.stat"))
	if g.v2 {
		return map[string]float64{"anonymous": stat["anon"], "kernel": stat["kernel"] - stat["slab_reclaimable"], "all sockets": stat["sock"]}
	}
	// Version 1 charges no sockets, and does not tell which of the kernel's memory is a cache.
	status := figures(fmt.Sprintf("/proc/%d/status", pid))
	const threadBytes, descriptorBytes = 24 * kb, 4 * kb
	out, _ := exec.Command("ss", "-tmnpHO").Output()
	var sockets, open float64
	for _, f := range regexp.MustCompile(fmt.Sprintf(`pid=%d,.*skmem:\(r(\d+),.*,f(\d+),w(\d+),`, pid)).FindAllStringSubmatch(string(out), -1) {
		open++
		for _, text := range f[1:] {
			n, _ := strconv.ParseFloat(text, 64)
			sockets += n
		}
	}
	kernel := status["VmPTE:"]*kb + status["Threads:"]*threadBytes + open*descriptorBytes
	return map[string]float64{"anonymous": stat["rss"], "kernel": kernel, "all sockets": sockets}
}

// figures reads a file whose lines begin with a name and a number.
func figures(path string) map[string]float64 {
	all := map[string]float64{}
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) >= 2 {
			all[f[0]], _ = strconv.ParseFloat(f[1], 64)
		}
	}
	return all
}

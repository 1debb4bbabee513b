package peer

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/host"
	"rmq/internal/lab/cluster"
	"rmq/internal/lab/labtest"
)

// Proves that only threads with the name of a JVM's compiler count, and that they have priority only in a warm-up.
func TestCompilers(t *testing.T) {
	labtest.Long(t)
	s := &Server{Dir: t.TempDir()}
	defer func() { require.NoError(t, s.stop()) }()
	compiler := filepath.Join(t.TempDir(), "C2 CompilerThread0")
	require.NoError(t, os.Symlink("/bin/sh", compiler))
	const work = "i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done; echo done; kill -STOP $$"
	for name, program := range map[string]string{"compiler": compiler, "other": "/bin/sh"} {
		_, err := s.Launch(name, exec.CommandContext(t.Context(), program, "-c", work))
		require.NoError(t, err)
	}
	require.NoError(t, s.AllPrinted(t.Context(), "done"))

	nice := func() int {
		stat, err := s.compilers[0].Stat()
		require.NoError(t, err)
		return stat.Nice
	}
	s.watchCompilers(true)
	require.Len(t, s.compilers, 1)
	if host.SetNice(s.pids()[0], cluster.WarmUpNice) == nil && host.SetNice(s.pids()[1], cluster.WarmUpNice) == nil {
		s.watchCompilers(false)
		require.Zero(t, nice())
		s.watchCompilers(true)
		require.Equal(t, cluster.WarmUpNice, nice())
	}

	require.Positive(t, *s.compilers.Nanos())
	require.Less(t, time.Duration(*s.compilers.Nanos()), s.cpu())
}

package fault_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
)

// A suite resumes after a commit of its results, and starts again after a change of the source.
func TestRunsBelongToOneBuild(t *testing.T) {
	labtest.Needs(t, labtest.Tool("git"))
	t.Chdir(t.TempDir())
	commit := func(file string) {
		require.NoError(t, os.WriteFile(file, nil, 0o600))
		script := "git init && git add . && git -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit -m test"
		out, err := exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	addRun := func() int {
		all, err := fault.Load(".")
		require.NoError(t, err)
		r := all.For("F01", "nA", fault.Environment{Commit: fault.Build(t.Context())})
		r.Add(&fault.Run{})
		require.NoError(t, all.Save(r))
		return r.Runs
	}

	commit("a.go")
	require.Equal(t, 1, addRun())
	commit("notes.md")
	require.Equal(t, 2, addRun())
	commit("b.go")
	require.Equal(t, 1, addRun())
	require.NoError(t, os.Remove("b.go"))
	require.Equal(t, 1, addRun())
}

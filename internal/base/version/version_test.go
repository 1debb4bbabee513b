package version

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that a tag names a release, and that everything else names its commit.
func TestOf(t *testing.T) {
	vcs := func(main, revision, modified string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Version: main}, Settings: []debug.BuildSetting{
			{Key: "vcs.revision", Value: revision}, {Key: "vcs.modified", Value: modified},
		}}
	}
	const commit = "1f0c9ab12de4aa00aa00aa00aa00aa00aa00aa00"
	for _, c := range []struct {
		info *debug.BuildInfo
		want string
	}{
		{vcs("v0.2.0", commit, "false"), "0.2.0"},
		{vcs("v0.2.1-0.20261221040000-1f0c9ab12de4", commit, "false"), next + "+1f0c9ab12de4"},
		{vcs("v0.2.0+dirty", commit, "true"), next + "+1f0c9ab12de4.dirty"},
		{vcs("(devel)", "", ""), next},
		{&debug.BuildInfo{}, next},
	} {
		require.Equal(t, c.want, of(c.info), c.info.Main.Version)
	}
}

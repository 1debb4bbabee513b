//go:build drills

package plugin

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that the example passes the conformance suite, started as its author starts it.
func TestExampleConforms(t *testing.T) {
	out, err := run(t, example, "go", "test", "-count=1", "-parallel=4", ".")
	require.NoError(t, err, out)
}

// Proves that the suite can fail: each of these faults in the example loses acknowledged messages.
func TestSuiteFindsFaults(t *testing.T) {
	source, err := filepath.Abs(filepath.Join(example, "chain.go"))
	require.NoError(t, err)
	text, err := os.ReadFile(source)
	require.NoError(t, err)

	for _, fault := range []struct{ name, from, to, scenario, want string }{
		{
			"the head waits for no other node",
			"n.Engine.AckMarks = []*engine.Mark{&c.acked}", "",
			"async-flush/copies", "acknowledged messages are on fewer than 1 followers",
		},
		{
			"the head acknowledges while it is cut off",
			"n.Engine.AckMarks = []*engine.Mark{&c.acked}", "",
			"async-flush/partition-leader", "a leader that is cut off acknowledges",
		},
		{
			"the followers do not sync",
			"c := &chain{node: n}", "c := &chain{node: n}\nif n.Self > 0 { n.Engine.Flush = engine.AsyncFlush }",
			"^sync-flush/copies", "acknowledged messages are on fewer than 1 followers",
		},
		{
			"no node syncs",
			"c := &chain{node: n}", "c := &chain{node: n}\nn.Engine.Flush = engine.AsyncFlush",
			"^sync-flush/power-all", "acknowledged messages are lost|the topic|TOPIC_NOT_EXIST",
		},
	} {
		t.Run(fault.name, func(t *testing.T) {
			require.Equal(t, 1, strings.Count(string(text), fault.from))
			dir := t.TempDir()
			planted := filepath.Join(dir, "chain.go")
			require.NoError(t, os.WriteFile(planted, []byte(strings.Replace(string(text), fault.from, fault.to, 1)), 0o644))
			overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{source: planted}})
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o644))

			t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -overlay="+filepath.Join(dir, "overlay.json"))
			t.Setenv("RMQ_ROUNDS", "20") // a power cut may leave everything; the first loss ends the run
			out, err := run(t, example, "go", "test", "-count=1", "-run=TestConformance/chain/"+fault.scenario, ".")
			require.Error(t, err, out)
			require.Regexp(t, fault.want, out)
		})
	}
}

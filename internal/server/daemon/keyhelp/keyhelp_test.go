package keyhelp

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

type sample struct {
	Mode  string        `prop:"mode,oneof=a|b|c"`
	Size  config.Size   `prop:"size,live,min=1000,max=2G"`
	Wait  time.Duration `prop:"wait,unit=s,min=1"`
	Usage int           `prop:"usage,max=100,clamp=10..95"`
	Dir   string        `prop:"dir"`
}

func sampleKeys() []config.Known {
	keys := config.KeysOf(config.Spec[sample]{
		Aliases: []config.Alias{{Name: "folder", Key: "dir"}},
		Inert:   []config.Inert{{Why: "there are no threads", Keys: []string{"x", "y"}}},
		Rules:   map[string]config.Rule{"mode": {Rejected: "c", Why: "use a"}},
	})
	return keys.Known(sample{Mode: "a", Size: 4 << 20, Wait: 1024 * time.Second, Usage: 75})
}

// Proves that the help takes defaults, units, ranges, choices and aliases from the parser.
func TestUsage(t *testing.T) {
	r := join(sampleKeys(), group{"All", []text{
		{key: "mode", meaning: "Mode."},
		{key: "size", meaning: "Size."},
		{key: "wait", meaning: "Wait."},
		{key: "usage", unit: "percent", meaning: "Usage."},
		{key: "dir", syntax: "path", meaning: "Directory."},
	}})
	require.NoError(t, r.Gaps)
	require.Contains(t, r.Usage(), `
All:
  mode  [default: a] [values: a, b]
      Mode. c is rejected: use a.
  size (live)  [default: 4M] [unit: bytes] [values: 1000 to 2G]
      Size.
  wait  [default: 1024] [unit: seconds] [values: 1 or more]
      Wait.
  usage  [default: 75] [unit: percent] [values: 0 to 100, clamped to 10 to 95]
      Usage.
  dir  [default: empty] [values: path]
      Directory. Alias: folder.
`)
	require.Contains(t, r.Usage(), "\n  x, y\n      there are no threads\n")
}

// Proves that each kind of incomplete description is reported.
func TestGaps(t *testing.T) {
	for want, texts := range map[string][]text{
		"mode has no meaning":        nil,
		"size has no meaning":        {{key: "size"}},
		"usage has no unit":          {{key: "usage", meaning: "Usage."}},
		"wait is read in seconds":    {{key: "wait", unit: "hours", meaning: "Wait."}},
		"dir has no syntax":          {{key: "dir", meaning: "Directory."}},
		"its values from the parser": {{key: "mode", syntax: "a or b", meaning: "Mode."}},
		"gone is not a key":          {{key: "gone", meaning: "Gone."}},
		"is described twice":         {{key: "size", meaning: "Size."}, {key: "size", meaning: "Size."}},
	} {
		require.ErrorContains(t, join(sampleKeys(), group{"All", texts}).Gaps, want)
	}
}

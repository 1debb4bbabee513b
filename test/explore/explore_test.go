//go:build explore

package explore

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/fault"
	"rmq/internal/lab/labtest"
	"rmq/replication/modes"
)

// TestExplore proves that acked messages are there, as often as their mode allows and never early, that no table speaks of what the log
// lacks, and that every node comes back, whatever happens in whatever order. RMQ_ROUNDS are the stories of each setting, RMQ_CELLS plays one.
// RMQ_MODES=failover takes all settings with that in their name.
func TestExplore(t *testing.T) {
	if text := os.Getenv("RMQ_CELLS"); text != "" {
		s, err := parseStory(text)
		require.NoError(t, err)
		log, err := s.again(t)
		require.NoError(t, err, log)
		return
	}
	require.Len(t, modes.Names(), int(topologies), "each mode needs a topology")
	seed := labtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	rows := pairwise(rand.New(rand.NewPCG(0, 0)))
	if only := os.Getenv("RMQ_MODES"); only != "" {
		rows = slices.DeleteFunc(allSwitches(), func(s switches) bool { return !strings.Contains(s.String(), only) })
		require.NotEmpty(t, rows, "RMQ_MODES is %q: use a part of a name, such as failover+sync or batch", only)
	}
	first, n := share(t)
	a := &atlas{played: map[step]int{}, refused: map[step]string{}}
	for i := first; i < len(rows); i += n {
		a.rows = append(a.rows, rows[i])
	}
	stories := labtest.Rounds(t, 1) * len(a.rows)
	const most = 10 // failures
	x := &fault.Exploration{Builds: []string{fault.Build(t.Context())}, Rows: len(a.rows)}
	for began := time.Now(); len(x.Red) < most && x.Stories < stories; x.Seconds = time.Since(began).Seconds() {
		row := x.Stories % len(a.rows)
		s := story{set: a.rows[row], seed: rng.Uint64()}
		took, log, err := play(t, s, a.choose(row, rng, 12, &s.events))
		x.Stories++
		x.Events += len(s.events)
		x.Hours += took.Hours()
		if err != nil {
			t.Logf("%v\n%v", s, err)
			s, log, err = s.shrink(t, log, err)
			t.Errorf("%s\nmake suite NAME=explore CELLS='%v'\n%v", log, s, err)
			x.Red = append(x.Red, fmt.Sprintf("`%v`: %v", s, err))
		}
	}
	x.Triples, x.Played, x.Barred = a.count()
	t.Logf("%d stories with %d events, %.1f hours of their worlds; of %d triples under %d settings %d were played; those that cannot happen: %v",
		x.Stories, x.Events, x.Hours, x.Triples, x.Rows, x.Played, x.Barred)
	if dir := os.Getenv("RMQ_RESULTS"); dir != "" {
		require.NoError(t, fault.SaveExploration(dir, first, x))
	}
}

// TestExploreAgain plays the stories that have found a fault once.
func TestExploreAgain(t *testing.T) {
	text, err := os.ReadFile("testdata/stories")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		s, err := parseStory(strings.TrimSpace(line))
		require.NoError(t, err, line)
		if log, err := s.again(t); err != nil {
			t.Errorf("%s\nmake suite NAME=explore CELLS='%v'\n%v", log, s, err)
		}
	}
}

// share returns which rows this process plays: RMQ_SHARE=0/2 is every second one, from the first on.
func share(t *testing.T) (first, step int) {
	text := cmp.Or(os.Getenv("RMQ_SHARE"), "0/1")
	_, err := fmt.Sscanf(text, "%d/%d", &first, &step)
	require.NoError(t, err, "RMQ_SHARE is %q: use 0/2 and 1/2", text)
	return first, step
}

package shape

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/traffic"
)

// even is a plain schedule.
type even struct{ perS, n float64 }

func (e *even) Next(m *Message) error {
	m.At = time.Duration(e.n * 1e9 / e.perS)
	e.n++
	return nil
}

func (*even) Close() {}

// Proves that each second of a schedule has the messages of its stage, after one second of warm-up.
func TestStages(t *testing.T) {
	for text, want := range map[string][]int{
		"0..400":         {0, 50, 150, 250, 350},
		"400..0":         {200, 350, 250, 150, 50},
		"100:1s+1k:1s":   {100, 100, 1000, 100, 1000},
		"900:1s+0:2s":    {300, 900, 0, 0, 900},
		"0:1s+0..200:1s": {0, 0, 100, 0, 100},
	} {
		stages, err := ParseStages(text)
		require.NoError(t, err)
		s, err := stages.Apply(&even{perS: stages.PerS()}, Part{PerS: stages.PerS(), Warmup: time.Second, Duration: 4 * time.Second})
		require.NoError(t, err)
		got := make([]int, len(want))
		var m Message
		for s.Next(&m) == nil && m.At < 5*time.Second {
			got[m.At/time.Second]++
		}
		require.Equal(t, want, got, text)
	}
}

// Proves that a mix has its weights and its mean, and reaches both ends of a range.
func TestSizes(t *testing.T) {
	mix, err := ParseSizes("100B:8+1KiB..1025B:2")
	require.NoError(t, err)
	var o Outline
	mix.Describe(&o)
	require.Equal(t, Outline{MinSize: 100, MeanSize: 285, MaxSize: 1025}, o)

	s, err := mix.Apply(&even{perS: 1}, Part{Seed: 1})
	require.NoError(t, err)
	got := map[int]int{}
	for range 10_000 {
		var m Message
		require.NoError(t, s.Next(&m))
		got[m.SizeBytes]++
	}
	require.InDeltaMapValues(t, map[int]int{100: 8000, 1024: 1000, 1025: 1000}, got, 120)
}

// Proves that a trace which is overwritten during a run stops it, instead of changing the load.
func TestChangedTrace(t *testing.T) {
	path := filepath.Join(t.TempDir(), "t.csv")
	require.NoError(t, os.WriteFile(path, []byte(traffic.Header+"\n0,50,0,0,0\n"), 0o600))
	trace, err := FindTrace(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, []byte(traffic.Header+"\n0,5000,0,0,0\n"), 0o600))
	_, err = trace.Apply(&even{}, Part{PerS: 1, Topics: 1})
	require.ErrorContains(t, err, "has changed during the run")
}

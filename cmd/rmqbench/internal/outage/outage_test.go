package outage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Proves that the headline calls a group nearly idle only at the default load.
func TestHeadlineFollowsTheLoad(t *testing.T) {
	r := Run{Systems: []System{{NextUS: []float64{1000}}}}
	require.Contains(t, r.Headlined().Headline, "nearly idle")
	r.Systems[0].Cell = results.Cell{Driver: "ours", Rate: "max"}
	require.NotContains(t, r.Headlined().Headline, "idle")
}

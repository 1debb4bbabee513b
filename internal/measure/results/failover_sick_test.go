package results_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/results"
)

// Proves from when responses count as fast again, and their median in the second half of a trial of 20 s.
func TestFailoverLatency(t *testing.T) {
	const (
		fast   = 2 * time.Millisecond
		slow   = 600 * time.Millisecond
		failed = -1
		open   = -2
	)
	type spell struct{ from, to, took time.Duration }
	s := time.Second
	for name, c := range map[string]struct {
		spells      []spell
		fast, after *float64
	}{
		"no effect":                  {nil, results.Ptr(0.0), results.Ptr(2.0)},
		"the leader gives way":       {[]spell{{0, 3 * s, slow}}, results.Ptr(2990.0), results.Ptr(2.0)},
		"a short pause is ignored":   {[]spell{{0, 3 * s, failed}, {15 * s, 15*s + s/5, slow}}, results.Ptr(2990.0), results.Ptr(2.0)},
		"a relapse counts":           {[]spell{{0, 3 * s, slow}, {15 * s, 17 * s, slow}}, results.Ptr(16990.0), results.Ptr(2.0)},
		"it stays slow":              {[]spell{{0, 20 * s, slow}}, nil, results.Ptr(600.0)},
		"sends fail":                 {[]spell{{0, 20 * s, failed}}, nil, nil},
		"sends get no response":      {[]spell{{0, 20 * s, open}}, nil, nil},
		"acknowledged after healing": {[]spell{{0, 20 * s, 11 * s}}, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var samples []results.FailoverSample
			for due := -2 * s; due < 20*s; due += 10 * time.Millisecond {
				took := fast
				for _, spell := range c.spells {
					if due >= spell.from && due < spell.to {
						took = spell.took
					}
				}
				x := results.FailoverSample{Due: int64(due), Sent: int64(due), Done: int64(due + max(took, fast)), Failed: took == failed}
				if took == open {
					x.Done = math.MaxInt64
				}
				samples = append(samples, x)
			}
			want := &results.FailoverLatency{FastMS: c.fast, BeforeMS: results.Ptr(2.0), AfterMS: c.after}
			require.Equal(t, want, results.AnalyseFailoverLatency(samples, 20*s, results.FailoverLate(samples)))
		})
	}
}

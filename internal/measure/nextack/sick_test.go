package nextack

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves from when responses count as fast again, and their median in the second half of a trial of 20 s.
func TestUnderSickLeader(t *testing.T) {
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
		"no effect":                  {nil, new(0.0), new(0.002)},
		"the leader gives way":       {[]spell{{0, 3 * s, slow}}, new(2.99), new(0.002)},
		"a short pause is ignored":   {[]spell{{0, 3 * s, failed}, {15 * s, 15*s + s/5, slow}}, new(2.99), new(0.002)},
		"a relapse counts":           {[]spell{{0, 3 * s, slow}, {15 * s, 17 * s, slow}}, new(16.99), new(0.002)},
		"it stays slow":              {[]spell{{0, 20 * s, slow}}, nil, new(0.6)},
		"sends fail":                 {[]spell{{0, 20 * s, failed}}, nil, nil},
		"sends get no response":      {[]spell{{0, 20 * s, open}}, nil, nil},
		"acknowledged after healing": {[]spell{{0, 20 * s, 11 * s}}, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var samples []Send
			for due := -2 * s; due < 20*s; due += 10 * time.Millisecond {
				took := fast
				for _, spell := range c.spells {
					if due >= spell.from && due < spell.to {
						took = spell.took
					}
				}
				x := Send{Due: int64(due), Sent: int64(due), Done: int64(due + max(took, fast)), Failed: took == failed}
				if took == open {
					x.Done = Never
				}
				samples = append(samples, x)
			}
			got := UnderSickLeader(samples[:200], samples[200:], int64(20*s))
			require.Equal(t, &Latency{FastS: c.fast, BeforeS: new(0.002), AfterS: c.after}, got)
		})
	}
}

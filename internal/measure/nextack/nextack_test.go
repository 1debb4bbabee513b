package nextack_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/nextack"
)

const (
	ms      = int64(time.Millisecond)
	latency = ms / 2
	until   = 2000 * ms
	late    = 5 * ms
)

// down is a time in which a server holds messages, or rejects them.
type down struct {
	from, to int64
	rejects  bool
}

// observe returns the messages of a client that sends one in each period, from start on.
func observe(start, period int64, downs ...down) (sends []nextack.Send) {
	for due := start; due < until; due += period {
		s := nextack.Send{Due: due, Sent: due, Done: due + latency}
		for _, d := range downs {
			switch {
			case due < d.from || due >= d.to:
			case d.rejects:
				s.Failed = true
			default:
				s.Done = d.to
			}
		}
		sends = append(sends, s)
	}
	return sends
}

// Proves that a loaded client with a baseline and a slow probe that begins at the fault measure the same outage.
func TestRateDoesNotMatter(t *testing.T) {
	for name, c := range map[string]struct {
		downs []down
		want  int64
	}{
		"at once":                {[]down{{from: 0, to: 40 * ms}}, 40 * ms},
		"after a few more acks":  {[]down{{from: 25 * ms, to: 700 * ms}}, 700 * ms},
		"with failures":          {[]down{{from: 25 * ms, to: 700 * ms, rejects: true}}, 700*ms + latency},
		"after a shorter pause":  {[]down{{from: 0, to: 20 * ms}, {from: 100 * ms, to: 200 * ms}}, 200 * ms},
		"before a shorter pause": {[]down{{from: 0, to: 100 * ms}, {from: 200 * ms, to: 220 * ms}}, 100 * ms},
		"before a later fault":   {[]down{{from: 0, to: 40 * ms}, {from: 400 * ms, to: 900 * ms}}, 40 * ms},
		"after a longer pause":   {[]down{{from: -500 * ms, to: -300 * ms}, {from: 25 * ms, to: 90 * ms}}, 90 * ms},
		"without an effect":      {nil, latency},
		"without an end":         {[]down{{from: 25 * ms, to: nextack.Never}}, nextack.Never},
	} {
		require.Equal(t, c.want, nextack.After(observe(-2000*ms, ms/10, c.downs...), until, late), "%s, loaded", name)
		require.Equal(t, c.want, nextack.After(observe(0, 10*ms, c.downs...), until, late), "%s, probed", name)
	}
}

// Proves that the pauses of a slow client are no silence, although they are longer than the outage.
func TestPausesAreNoSilence(t *testing.T) {
	sends := observe(-2000*ms, 100*ms, down{from: -10 * ms, to: 30 * ms})
	sends[22].Done += 20 * ms // due at 200 ms
	sends[19].Done += 20 * ms // the last one before the fault
	require.Equal(t, 30*ms, nextack.After(sends, until, late))
}

// Proves that a silence too short to be late still counts if the baseline has none as long.
func TestShortSilence(t *testing.T) {
	handover := down{from: 40 * ms, to: 43 * ms}
	require.Equal(t, 43*ms, nextack.After(observe(-2000*ms, ms, handover), until, late))
	require.Equal(t, latency, nextack.After(observe(-2000*ms, ms, down{from: -100 * ms, to: -96 * ms}, handover), until, late))
}

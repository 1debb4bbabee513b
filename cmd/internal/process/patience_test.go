package process

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/daemon"
)

// Proves that only a supervised start waits, only for DNS, and not for ever.
func TestStartWaitsForDNS(t *testing.T) {
	unknown := &net.DNSError{Name: "rmq-0", IsNotFound: true}
	for _, c := range []struct {
		name, supervised string
		err              error
		lasts, want      time.Duration
	}{
		{"cached", "yes", unknown, 30 * time.Second, 30 * time.Second},
		{"misspelt", "yes", unknown, time.Hour, nameWait},
		{"by hand", "", unknown, time.Hour, 0},
		{"other", "yes", errors.New("no space"), time.Hour, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(Supervised, c.supervised)
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				l := &Loaded{Start: func(context.Context, *daemon.Log) (*Running, error) {
					if time.Since(began) < c.lasts {
						return nil, c.err
					}
					return &Running{}, nil
				}}
				_, err := startPatiently(t.Context(), l, &daemon.Log{Logger: slog.New(slog.DiscardHandler)})
				require.Equal(t, c.want < c.lasts, err != nil)
				require.InDelta(t, c.want, time.Since(began), float64(time.Second))
			})
		})
	}
}

package msgstore

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that an error which every request meets fills the log with a line a second, which counts the others.
func TestTroubleIsLoggedSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(slog.NewTextHandler(&out, nil))
		var tr Trouble
		for range 3 {
			for range 1000 {
				tr.Log(log, "store", "err", "too many open files")
			}
			time.Sleep(time.Second)
		}
		require.Equal(t, 3, strings.Count(out.String(), "\n"))
		require.Equal(t, 2, strings.Count(out.String(), "notLogged=999"))
	})
}

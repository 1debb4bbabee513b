package raftlog

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
)

// recorder keeps what is logged.
type recorder struct {
	mu      sync.Mutex
	records []slog.Record
}

func (r *recorder) Enabled(context.Context, slog.Level) bool { return true }
func (r *recorder) WithAttrs([]slog.Attr) slog.Handler       { return r }
func (r *recorder) WithGroup(string) slog.Handler            { return r }
func (r *recorder) Handle(_ context.Context, rec slog.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records = append(r.records, rec)
	return nil
}

// lines are the messages from a level on that have text in them.
func (r *recorder) lines(level slog.Level, text string) (found []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rec := range r.records {
		if rec.Level >= level && strings.Contains(rec.Message, text) {
			found = append(found, rec.Message)
		}
	}
	return found
}

// Proves that a member which is left alone says so once, however many elections it loses, and tells who is missing when others
// come back.
func TestLookout(t *testing.T) {
	t.Parallel()
	log := &recorder{}
	c := newCluster(t, engine.AsyncFlush, 3)
	c.adapt = func(id string, o *Options) {
		if id == "n0" {
			o.Logger = slog.New(log)
		}
	}
	c.startAll()
	c.send("t", 0, "0")
	said := func(level slog.Level, text string, times int) {
		t.Helper()
		require.Eventually(t, func() bool { return len(log.lines(level, text)) >= times }, patience, 10*time.Millisecond, text)
	}
	before := len(log.lines(slog.LevelInfo, ""))
	c.kill("n1", false, 0)
	c.kill("n2", false, 0)
	said(slog.LevelError, "no majority of the raft group", 1)
	lost := len(log.lines(slog.LevelDebug, "Election timeout reached"))
	said(slog.LevelDebug, "Election timeout reached", lost+5)
	require.Len(t, log.lines(slog.LevelError, ""), 1)
	require.LessOrEqual(t, len(log.lines(slog.LevelInfo, ""))-before, 5, "%q", log.lines(slog.LevelInfo, ""))
	c.start("n1")
	said(slog.LevelWarn, "members of the raft group cannot be reached", 1)
	c.start("n2")
	said(slog.LevelInfo, "all members of the raft group can be reached again", 1)
}

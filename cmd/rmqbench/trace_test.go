package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/traffic"
)

// Two time ranges add up to the whole trace, bad input keeps an earlier file, and corruption is reported.
func TestTraceCommand(t *testing.T) {
	dir := t.TempDir()
	store := filepath.Join(dir, "store")
	out := filepath.Join(dir, "trace.csv")
	require.NoError(t, os.CopyFS(store, os.DirFS("../../test/compat/testdata/apache-4.9.8-clean/store")))
	trace := func(code int, says string, flags ...string) int64 {
		t.Helper()
		var printed strings.Builder
		require.Equal(t, code, realMain(append([]string{"trace", store, "--out", out}, flags...), &printed, &printed), printed.String())
		require.Contains(t, printed.String(), says)
		s, err := traffic.Scan(out)
		require.NoError(t, err)
		return s.Messages
	}

	before := trace(exitOK, "peak", "--to=2026-11-24T12:27:33.45Z")
	after := trace(exitOK, "peak", "--from=2026-11-24 13:27:33.45+01:00")
	all := trace(exitOK, "topics     3")
	require.Equal(t, all, before+after)

	for flags, says := range map[string]string{
		"--to=2020-01-01":              "has no messages of producers",
		"--from=friday":                "is not a time",
		"--from=1795523253":            "is not a time",
		"--from=5m --to=10m":           "is not before",
		"--out=":                       "needs --out",
		"--out=" + dir:                 "is not a regular file",
		"--out=" + store + "/x.csv":    "is inside the store",
		"--store-path-commit-log=none": "no store",
	} {
		require.Equal(t, all, trace(exitUsage, says, strings.Fields(flags)...))
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 2)

	require.NoError(t, os.Truncate(filepath.Join(store, "commitlog", "00000000000000000000"), 30_000))
	require.Less(t, trace(exitFailed, "corrupt or missing bytes"), all)
}

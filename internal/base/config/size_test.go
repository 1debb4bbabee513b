package config_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

// Proves that each way to write a size means the same number of bytes, and that none wraps round.
func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "7": 7, "-1": -1, "4096": 4096, " 128B ": 128, "9223372036854775807": math.MaxInt64,
		"1k": 1024, "1K": 1024, "1kib": 1024, "1KiB": 1024, "1 KiB": 1024, "1KB": 1000,
		"2m": 2 << 20, "2MiB": 2 << 20, "2MB": 2e6, "1.5MiB": 3 << 19,
		"3G": 3 << 30, "3GiB": 3 << 30, "1.5G": 3 << 29, "3gb": 3e9, "1e3": 1000,
		"1T": 1 << 40, "1TiB": 1 << 40, "1TB": 1e12,
	} {
		got, err := config.ParseSize(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "K", "KiB", "1 2", "1KK", "1iB", "x", "NaN", "Inf", "0x10", "1.5", "1e30G", "9223372036854775808", "9007199254740993K"} {
		_, err := config.ParseSize(text)
		require.Error(t, err, text)
	}
}

package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

// Proves that an entry of an access list keeps its width: only IPv4 that is written as IPv6 loses its first 96 bits.
func TestParseNetwork(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.7":            "10.0.0.7/32",
		"10.0.0.0/24":         "10.0.0.0/24",
		"::ffff:10.0.0.7":     "10.0.0.7/32",
		"::ffff:10.0.0.0/120": "10.0.0.0/24",
		"::ffff:0.0.0.0/96":   "0.0.0.0/0",
		"::ffff:0.0.0.0/95":   "::ffff:0.0.0.0/95",
		"2001:db8::1":         "2001:db8::1/128",
		"2001:db8::/112":      "2001:db8::/112",
	} {
		got, err := config.ParseNetwork(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got.String(), text)
	}
	_, err := config.ParseNetwork("10.0.0.0/33")
	require.Error(t, err)
}

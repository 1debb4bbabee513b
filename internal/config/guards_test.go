package config

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAsksForGuard(t *testing.T) {
	for setting, asks := range map[string]bool{
		"tlsMode=enforcing": true, "aclEnabled=TRUE": true, "enableACL=true": true, "server.ssl.enabled=on": true,
		"security.protocol=SASL_SSL": true, "security.protocol=PLAINTEXT": false,
		"aclEnabled=false": false, "tlsMode=permissive": false, "useOracleStore=true": false, "accessLog=true": false,
	} {
		key, value, _ := strings.Cut(setting, "=")
		require.Equal(t, asks, AsksForGuard(key, value), setting)
	}
}

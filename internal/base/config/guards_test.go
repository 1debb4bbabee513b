package config_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

func TestAsksForGuard(t *testing.T) {
	for setting, asks := range map[string]bool{
		"tlsMode=enforcing": true, "aclEnabled=TRUE": true, "enableACL=true": true, "server.ssl.enabled=on": true,
		"security.protocol=SASL_SSL": true, "security.protocol=PLAINTEXT": false,
		"aclEnabled=false": false, "tlsMode=permissive": false, "useOracleStore=true": false, "accessLog=true": false,
	} {
		key, value, _ := strings.Cut(setting, "=")
		require.Equal(t, asks, config.AsksForGuard(key, value), setting)
	}
}

// Proves that each demand is met by its own protection, and not by all others together.
func TestProtectionMeets(t *testing.T) {
	for setting, needs := range map[string]config.Protection{
		"enableACL=true":                   {Authorization: true},
		"enableAuthentication=true":        {Authentication: true},
		"security.protocol=SASL_PLAINTEXT": {Authentication: true},
		"server.ssl.enabled=on":            {TLS: true},
		"ssl.client.auth=required":         {Certificate: true},
	} {
		key, value, _ := strings.Cut(setting, "=")
		others := config.Protection{!needs.TLS, !needs.Certificate, !needs.Authentication, !needs.Authorization}
		require.True(t, needs.Meets(key, value), setting)
		require.False(t, others.Meets(key, value), setting)
	}
}

package daemon

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

// Proves that the file of Apache's keys is the one that the last layer names, and that it has to be there then.
func TestTLSFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "tls.properties")
	require.NoError(t, os.WriteFile(name, []byte("tls.server.certPath=/c.pem\n"), 0o600))
	named := func(name string) []config.Setting { return []config.Setting{{Key: "tls.config.file", Value: name}} }
	got, err := TLSFile(named("/no/such"), named(name))
	require.NoError(t, err)
	require.Equal(t, []config.Setting{{Key: "tls.server.certPath", Value: "/c.pem", From: config.FromFile(name, 1)}}, got)
	_, err = TLSFile(named("/no/such"))
	require.EqualError(t, err, "tls.config.file: open /no/such: no such file or directory: name a file that this process may read, or none (tls.config.file=)")
	got, err = TLSFile(named(""))
	require.NoError(t, err)
	require.Empty(t, got)
}

// Proves that a tool reads a file that servers use too, and refuses one with a misspelt key: it would believe any server.
func TestToolTLSFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "tls.properties")
	require.NoError(t, os.WriteFile(name, []byte("tls.server.mode=enforcing\ntls.enable=true\ntls.client.authServer=false\n"), 0o600))
	_, err := ToolTLS(false, name)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(name, []byte("tls.client.trustCertPth=/ca.pem\n"), 0o600))
	_, err = ToolTLS(false, name)
	require.EqualError(t, err, name+":1: tls.client.trustCertPth: unknown key, did you mean tls.client.trustCertPath?")
}

// Proves that tls.protocols and tls.ciphers take effect, however they are spelt.
func TestTLSProtocolsAndCiphers(t *testing.T) {
	const suite = tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
	keys := config.KeysOf(config.Spec[TLSConfig]{Complete: (*TLSConfig).review})
	connect := func(key, value string, version uint16) error {
		loaded, _, err := keys.Load(defaultTLS(), true, []config.Setting{{Key: key, Value: value}})
		if err != nil {
			return err
		}
		port, err := loaded.Get().ServerTLS(nil)
		require.NoError(t, err)
		here, there := net.Pipe()
		defer here.Close()
		go func() { _ = tls.Server(there, port.Config).HandshakeContext(t.Context()) }()
		client := &tls.Config{InsecureSkipVerify: true, MaxVersion: version, CipherSuites: []uint16{suite}}
		return tls.Client(here, client).HandshakeContext(t.Context())
	}
	require.NoError(t, connect("tls.protocols", "TLSv1.1, TLSv1.2", tls.VersionTLS12))
	require.NoError(t, connect("tls.protocols", "TLSv1.3", tls.VersionTLS13))
	require.ErrorContains(t, connect("tls.protocols", "TLSv1.3", tls.VersionTLS12), "protocol version")
	require.ErrorContains(t, connect("tls.protocols", "1.3", tls.VersionTLS12), "protocol version")
	require.NoError(t, connect("tls.ciphers", tls.CipherSuiteName(suite), tls.VersionTLS12))
	require.ErrorContains(t, connect("tls.ciphers", "TLS_AES_256_GCM_SHA384", tls.VersionTLS12), "handshake failure")
	require.ErrorContains(t, connect("tls.ciphers", "HIGH", tls.VersionTLS12), "handshake failure")
	require.NoError(t, connect("tls.ciphers", "DHE-RSA-AES128-SHA:ECDHE-ECDSA-AES128-GCM-SHA256", tls.VersionTLS12))
}

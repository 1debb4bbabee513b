package daemon

import (
	"crypto/tls"
	"slices"
	"strings"

	"rmq/internal/base/config"
)

// reviewCiphers notes the values of tls.protocols and tls.ciphers that name nothing supported. Stronger ones replace them.
func (c *TLSConfig) reviewCiphers(r *config.Review) {
	if _, ok := c.minVersion(); !ok {
		r.Note("tls.protocols", "it names no supported version, so TLSv1.2 and TLSv1.3 are offered")
	}
	if _, ok := c.ciphers(); !ok {
		r.Note("tls.ciphers", "it names no supported cipher suite, so TLS 1.2 offers only ECDHE with AES_256_GCM_SHA384")
	}
}

// minVersion returns the oldest version of TLS that tls.protocols allows, and whether that is as configured.
func (c *TLSConfig) minVersion() (version uint16, ok bool) {
	names := strings.NewReplacer(".", "", "_", "").Replace(c.TLSProtocols)
	switch {
	case names == "", strings.Contains(names, "12"):
		return tls.VersionTLS12, true
	case strings.Contains(names, "13"):
		return tls.VersionTLS13, true
	}
	return tls.VersionTLS12, false
}

// toOpenSSL turns the IANA name of a secure cipher suite of TLS 1.2 into OpenSSL's.
var toOpenSSL = strings.NewReplacer("TLS_", "", "WITH_", "", "AES_", "AES", "CBC_", "", "POLY1305_SHA256", "POLY1305", "_", "-")

// ciphers returns the secure cipher suites of tls.ciphers, nil if the key is not set, and whether they are as configured.
func (c *TLSConfig) ciphers() (ids []uint16, ok bool) {
	names := strings.FieldsFunc(strings.ToUpper(c.TLSCiphers), func(r rune) bool { return strings.ContainsRune(",:; \t", r) })
	for _, suite := range tls.CipherSuites() {
		if slices.Contains(names, suite.Name) || slices.Contains(names, toOpenSSL.Replace(suite.Name)) {
			ids = append(ids, suite.ID)
		}
	}
	if len(names) > 0 && len(ids) == 0 {
		return []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384}, false
	}
	return ids, true
}

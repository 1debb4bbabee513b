package certs

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs/certtest"
	"rmq/internal/server/health"
)

// Proves that a certificate which peers would reject never replaces one that they accept, that it takes effect as soon as
// they trust its CA, and that certificates of a CA which peers have never trusted are still renewed.
func TestRenewal(t *testing.T) {
	for _, side := range []string{"server", "client"} {
		t.Run(side, func(t *testing.T) {
			old, next := certtest.NewCA(t), certtest.NewCA(t)
			f := Files{PeerTrust: filepath.Join(t.TempDir(), "trust.pem"), Watch: &Watch{}}
			trust := func(cas ...*certtest.CA) {
				var all []byte
				for _, ca := range cas {
					text, err := os.ReadFile(ca.File)
					require.NoError(t, err)
					all = append(all, text...)
				}
				require.NoError(t, os.WriteFile(f.PeerTrust+".new", all, 0o600))
				require.NoError(t, os.Rename(f.PeerTrust+".new", f.PeerTrust))
			}
			renew := func(ca *certtest.CA, name string) {
				cert, key := ca.Issue(t, name, time.Hour)
				require.NoError(t, errors.Join(os.Rename(cert, f.Cert), os.Rename(key, f.Key)))
			}
			expect := func(name string, want ...health.Kind) {
				t.Helper()
				require.ElementsMatch(t, append(want, health.CertificateExpiring), kindsOf(f.Watch))
				require.Equal(t, name, f.Watch.files[0].current().cert.Leaf.Subject.CommonName)
			}

			trust(old)
			f.Cert, f.Key = old.Issue(t, "first", time.Hour)
			var err error
			if side == "server" {
				_, err = f.Server(tls.NoClientCert)
			} else {
				_, err = f.Client(false)
			}
			require.NoError(t, err)
			expect("first")

			renew(next, "second")
			expect("first", health.CertificateNotLoaded)
			trust(old, next)
			expect("second")
			trust(next)
			expect("second")

			trust(old)
			expect("second", health.CertificateRejected)
			renew(next, "third")
			expect("third", health.CertificateRejected)
		})
	}
}

// Proves that the end of a certificate, or of its CA, is a condition.
func TestExpiry(t *testing.T) {
	ca := certtest.NewCA(t)
	kinds := func(left time.Duration, trust string) []health.Kind {
		f := Files{PeerTrust: trust, Watch: &Watch{}}
		f.Cert, f.Key = ca.Issue(t, "node", left)
		_, err := f.Server(tls.NoClientCert)
		require.NoError(t, err)
		return kindsOf(f.Watch)
	}
	require.Empty(t, kinds(2*expiryWarning, ""))
	require.Equal(t, []health.Kind{health.CertificateExpiring}, kinds(2*expiryWarning, ca.File), "the CA ends sooner")
	require.Equal(t, []health.Kind{health.CertificateExpired}, kinds(-time.Hour, ca.File))
}

func kindsOf(w *Watch) (all []health.Kind) {
	for _, c := range w.Conditions() {
		all = append(all, c.Kind)
	}
	return all
}

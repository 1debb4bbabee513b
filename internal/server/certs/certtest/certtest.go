// Package certtest makes certificates for tests.
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// CA signs certificates.
type CA struct {
	File string // its own certificate, in PEM
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewCA makes a CA whose files are in a directory of the test.
func NewCA(t testing.TB) *CA {
	ca := &CA{dir: t.TempDir()}
	ca.File = filepath.Join(ca.dir, "ca.pem")
	template := template("test CA", time.Hour)
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.KeyUsage = x509.KeyUsageCertSign

	var der []byte
	ca.key, der = ca.sign(t, template)
	var err error
	ca.cert, err = x509.ParseCertificate(der)
	require.NoError(t, err)
	write(t, ca.File, "CERTIFICATE", der)
	return ca
}

// Issue writes a certificate for 127.0.0.1 and its key, and returns the names of the files. The certificate ends
// after expires, which may be negative.
func (ca *CA) Issue(t testing.TB, name string, expires time.Duration) (cert, key string) {
	secret, der := ca.sign(t, template(name, expires))
	pkcs8, err := x509.MarshalPKCS8PrivateKey(secret)
	require.NoError(t, err)

	cert = filepath.Join(ca.dir, name+".pem")
	key = filepath.Join(ca.dir, name+".key")
	write(t, cert, "CERTIFICATE", der)
	write(t, key, "PRIVATE KEY", pkcs8)
	return cert, key
}

func template(name string, expires time.Duration) *x509.Certificate {
	return &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()),
		Subject:      pkix.Name{CommonName: name},
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:    time.Now().Add(-48 * time.Hour),
		NotAfter:     time.Now().Add(expires),
	}
}

// sign makes a key, and its certificate; the first one is the CA's own.
func (ca *CA) sign(t testing.TB, c *x509.Certificate) (*ecdsa.PrivateKey, []byte) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	parent := ca.cert
	signer := ca.key
	if parent == nil {
		parent = c
		signer = key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	require.NoError(t, err)
	return key, der
}

// write replaces a file in one step.
func write(t testing.TB, name, kind string, der []byte) {
	text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	require.NoError(t, os.WriteFile(name+".new", text, 0o600))
	require.NoError(t, os.Rename(name+".new", name))
}

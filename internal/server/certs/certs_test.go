package certs

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs/certtest"
)

// Proves that private keys are read which OpenSSL has locked with a password, in its own way and in those that guides name for Java, and
// that a wrong password is said to be wrong. testdata has one key, written by openssl pkcs8 -topk8.
func TestLockedKeys(t *testing.T) {
	text, err := os.ReadFile("testdata/plain.key")
	require.NoError(t, err)
	block, _ := pem.Decode(text)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.(crypto.Signer).Public(), key)
	require.NoError(t, err)
	cert := filepath.Join(t.TempDir(), "cert.pem")
	require.NoError(t, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))

	files, err := filepath.Glob("testdata/*.key")
	require.NoError(t, err)
	require.Len(t, files, 7)
	for _, file := range files {
		f := Files{Cert: cert, Key: file, Password: "sésame", KeyName: "keyPath", PasswordName: "keyPassword"}
		_, err := f.Server(tls.NoClientCert)
		require.NoError(t, err, file)
		if file == "testdata/plain.key" {
			continue
		}
		f.Password = "sesame"
		_, err = f.Server(tls.NoClientCert)
		require.EqualError(t, err, "keyPath: "+file+" cannot be opened, see keyPassword: the password is wrong")
		f.Password = ""
		_, err = f.Server(tls.NoClientCert)
		require.EqualError(t, err, "keyPath: "+file+" cannot be opened, see keyPassword: it has a password")
	}
}

// Proves that a server without a certificate signs one itself, also where CAs are named that no client has to show a certificate of.
func TestSelfSigned(t *testing.T) {
	config, err := Files{Trust: certtest.NewCA(t).File}.Server(tls.NoClientCert)
	require.NoError(t, err)
	_, known := Expiry(config)
	require.False(t, known)
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	require.NoError(t, err)
	defer l.Close()
	done := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			err = c.(*tls.Conn).HandshakeContext(t.Context())
			_ = c.Close()
		}
		done <- err
	}()
	client, err := Files{}.Client(false)
	require.NoError(t, err)
	c, err := tls.Dial("tcp", l.Addr().String(), client)
	require.NoError(t, err)
	require.NoError(t, c.Close())
	require.NoError(t, <-done)
}

// Proves that a client whose CA is trusted no longer is refused at its next connection, also when it resumes a session from before.
func TestResumedSessionOfOldCA(t *testing.T) {
	old, next := certtest.NewCA(t), certtest.NewCA(t)
	var server, client Files
	server.Cert, server.Key = next.Issue(t, "server", time.Hour)
	server.Trust = filepath.Join(t.TempDir(), "trust.pem")
	client.Cert, client.Key = old.Issue(t, "client", time.Hour)
	trust := func(ca *certtest.CA) {
		text, err := os.ReadFile(ca.File)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(server.Trust+".new", text, 0o600))
		require.NoError(t, os.Rename(server.Trust+".new", server.Trust))
	}
	trust(old)
	config, err := server.Server(tls.RequireAndVerifyClientCert)
	require.NoError(t, err)
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	require.NoError(t, err)
	defer l.Close()
	resumes, err := client.Client(false)
	require.NoError(t, err)
	resumes.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	connect := func() (resumed bool, err error) {
		done := make(chan error, 1)
		go func() {
			c, err := l.Accept()
			if err == nil {
				_, err = c.Write([]byte("x"))
				_ = c.Close()
			}
			done <- err
		}()
		c, err := tls.Dial("tcp", l.Addr().String(), resumes)
		if err != nil {
			return false, errors.Join(err, <-done)
		}
		defer c.Close()
		_, err = c.Read(make([]byte, 1)) // the ticket comes before it
		return c.ConnectionState().DidResume, errors.Join(err, <-done)
	}
	for _, want := range []bool{false, true} {
		resumed, err := connect()
		require.NoError(t, err)
		require.Equal(t, want, resumed)
	}
	end, known := Expiry(config)
	require.True(t, known)
	require.WithinDuration(t, time.Now().Add(time.Hour), end, time.Minute)
	trust(next)
	_, err = connect()
	require.ErrorContains(t, err, "unknown authority")
}

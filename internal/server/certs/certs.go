// Package certs reads the certificates and keys of TLS from PEM files, and follows the files: a connection that
// begins after they have changed gets the new ones. Files that do not fit together, as while they are being copied,
// change nothing. A [Port] accepts connections with TLS and without.
package certs

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"sync"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/base/host"
)

// Files name the PEM files of one side.
type Files struct {
	Cert  string // this side's certificate, and those between it and the CA
	Key   string // its private key
	Trust string // CA certificates that the other side's must come from

	// PeerTrust has the CA certificates by which other nodes verify Cert. One that they would reject does not
	// replace one that they accept.
	PeerTrust, PeerTrustName string

	Password string // of the private key, if it has one

	MinVersion uint16   // of TLS at a server; 1.2 at least
	Ciphers    []uint16 // of TLS 1.2 at a server; nil: all secure ones

	// The names of Cert, Key, Trust and Password, as they appear in messages.
	CertName, KeyName, TrustName, PasswordName string

	Logger *slog.Logger // nil: none
	Watch  *Watch       // reports the faults of these files; nil: none
}

// Server returns the configuration of a server. Without Cert it has a self-signed certificate, made when the first
// client needs it: that encrypts, and proves nothing. auth selects whether clients need a certificate.
func (f Files) Server(auth tls.ClientAuthType) (*tls.Config, error) {
	if f.Cert == "" && f.Key == "" && auth == tls.NoClientCert {
		own := sync.OnceValues(selfSigned)
		return &tls.Config{
			MinVersion:                  max(f.MinVersion, tls.VersionTLS12),
			CipherSuites:                f.Ciphers,
			DynamicRecordSizingDisabled: true,
			GetCertificate:              func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own() },
		}, nil
	}

	w, err := watch(f, auth, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return w.current().server, nil
		},
	}, nil
}

// Expiry returns the end of the certificate that clients of [Files.Server] get now. It reports false if the server
// signs its own, or config is nil.
func Expiry(config *tls.Config) (time.Time, bool) {
	if config == nil || config.GetConfigForClient == nil {
		return time.Time{}, false
	}
	now, err := config.GetConfigForClient(nil)
	if err != nil || len(now.Certificates) == 0 {
		return time.Time{}, false
	}
	return now.Certificates[0].Leaf.NotAfter, true
}

// Client returns the configuration of a client. With Trust the server's certificate must come from one of those CAs,
// whatever name it bears, since nodes change their addresses. With verify alone it must come from a CA that this host
// trusts, for the name that was dialled. With neither any certificate will do.
func (f Files) Client(verify bool) (*tls.Config, error) {
	w, err := watch(f, tls.NoClientCert, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return nil, err
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, DynamicRecordSizingDisabled: true}
	if f.Cert != "" {
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return w.current().cert, nil
		}
	}
	if f.Trust != "" {
		c.VerifyConnection = func(cs tls.ConnectionState) error {
			return w.current().verify(cs)
		}
	}
	// Either VerifyConnection does the check, or the user wants encryption only.
	c.InsecureSkipVerify = f.Trust != "" || !verify
	return c, nil
}

// ForServer returns config with the name that the certificate of addr, "host:port", must have.
func ForServer(config *tls.Config, addr string) *tls.Config {
	if config.ServerName != "" {
		return config
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(addr) // it was dialled
	return config
}

// Explain adds what to do to an error of a handshake.
func Explain(err error) error {
	var header tls.RecordHeaderError
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("not finished in time: %w", err)
	case errors.As(err, &header):
		return fmt.Errorf("the peer does not speak TLS: %w", err)
	case errors.Is(err, io.EOF), host.IsReset(err):
		return fmt.Errorf("the peer hung up: TLS may be off there (tls.server.mode), "+
			"or it does not accept this side's certificate: %w", err)
	}
	return err
}

// loaded is the content of the files when they last fitted together.
type loaded struct {
	cert   *tls.Certificate
	trust  *x509.CertPool
	server *tls.Config
}

func (l *loaded) verify(cs tls.ConnectionState) error {
	_, err := chainsOf(cs.PeerCertificates, l.trust, x509.ExtKeyUsageServerAuth)
	return err
}

// chainsOf verifies the certificates that one side of a handshake sends.
func chainsOf(sent []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, c := range sent[1:] {
		o.Intermediates.AddCert(c)
	}
	return sent[0].Verify(o)
}

// watched are files that are checked for changes whenever a connection begins.
type watched struct {
	Files
	auth  tls.ClientAuthType
	usage x509.ExtKeyUsage // of Cert

	mu    sync.Mutex
	now   *loaded
	seen  [4]stamp  // of Cert, Key, Trust and PeerTrust at the last load
	tried time.Time // when the last load began
	wrong string    // the error that was logged, "" once all is well

	verdict verdict // on the certificate in force
}

func watch(f Files, auth tls.ClientAuthType, usage x509.ExtKeyUsage) (*watched, error) {
	f.Logger = cmp.Or(f.Logger, slog.New(slog.DiscardHandler))
	w := &watched{Files: f, auth: auth, usage: usage}
	if f.Watch != nil {
		f.Watch.files = append(f.Watch.files, w)
	}
	return w, w.load()
}

// stamp identifies a version of a file. The time alone is not enough: two versions that were written within one tick
// of the file system's clock have the same.
type stamp struct {
	changed time.Time
	bytes   int64
	inode   uint64
}

func (w *watched) stamps() (s [4]stamp) {
	for i, name := range []string{w.Cert, w.Key, w.Trust, w.PeerTrust} {
		if info, err := os.Stat(name); err == nil {
			s[i] = stamp{
				changed: info.ModTime(),
				bytes:   info.Size(),
				inode:   host.Inode(info),
			}
		}
	}
	return s
}

// current returns the certificates in force. It first reloads the files if they have changed; after a failed load it
// also retries once a second.
func (w *watched) current() *loaded {
	w.mu.Lock()
	defer w.mu.Unlock()

	same := w.stamps() == w.seen
	if same && (w.wrong == "" || time.Since(w.tried) < time.Second) {
		return w.now
	}

	switch err := w.load(); {
	case err == nil:
		w.wrong = ""
		w.Logger.Info("certificate files have changed: new connections get the new ones",
			w.CertName, w.Cert, "expires", w.now.expiry())
	case err.Error() != w.wrong:
		w.wrong = err.Error()
		w.Logger.Warn("certificate files have changed and cannot be used: the previous ones stay", "err", err)
	}
	return w.now
}

func (l *loaded) expiry() string {
	if l.cert == nil {
		return "never"
	}
	return l.cert.Leaf.NotAfter.Format(time.DateOnly)
}

// load reads the files. After an error the previous certificate stays. New CAs still take effect then, so that a
// bad certificate cannot delay the removal of a CA.
func (w *watched) load() error {
	// Take the stamps before reading: a file that changes in between is then loaded again for the next connection.
	w.seen = w.stamps()
	w.tried = time.Now()

	next := &loaded{}
	if w.Trust != "" {
		text, err := config.ReadText(w.Trust, config.PEMComments)
		if err != nil {
			return fmt.Errorf("%s: %w", w.TrustName, err)
		}
		next.trust = x509.NewCertPool()
		if !next.trust.AppendCertsFromPEM(text) {
			return fmt.Errorf("%s: %s has no certificate: it must hold those of the CAs, in PEM", w.TrustName, w.Trust)
		}
	}

	var err error
	if w.Cert != "" || w.Key != "" {
		if next.cert, err = w.choose(); next.cert == nil {
			return err
		}
	}

	next.server = &tls.Config{
		MinVersion:                  max(w.MinVersion, tls.VersionTLS12),
		CipherSuites:                w.Ciphers,
		DynamicRecordSizingDisabled: true,
		ClientAuth:                  w.auth,
		ClientCAs:                   next.trust,
	}
	if next.cert != nil {
		next.server.Certificates = []tls.Certificate{*next.cert}
	}
	w.now = next
	return err
}

// pair reads the certificate and its key.
func (w *watched) pair() (*tls.Certificate, error) {
	if w.Cert == "" || w.Key == "" {
		return nil, fmt.Errorf("%s and %s belong together: name both files", w.CertName, w.KeyName)
	}

	cert, err := config.ReadText(w.Cert, config.PEMComments)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", w.CertName, err)
	}
	key, err := config.ReadText(w.Key, config.PEMComments)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", w.KeyName, err)
	}
	if key, err = unlock(key, w.Password); err != nil {
		return nil, fmt.Errorf("%s: %s cannot be opened, see %s: %w", w.KeyName, w.Key, w.PasswordName, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s %s and %s %s do not fit together: %w", w.CertName, w.Cert, w.KeyName, w.Key, err)
	}

	if end := pair.Leaf.NotAfter; time.Now().After(end) {
		err := fmt.Errorf("%s: %s has expired on %s: have it signed again", w.CertName, w.Cert, end.Format(time.DateOnly))
		if w.now != nil {
			return nil, err
		}
		// Most clients do not verify it: a refusal to start would hurt more.
		w.Logger.Warn("clients that verify the certificate will reject it", "err", err)
	}
	return &pair, nil
}

// choose returns the certificate to use: that of the files, or with an error the previous one, if there is one.
//
// The previous one stays only if peers accept it and would reject the new one. If they reject both, keeping it gains
// nothing, and PeerTrust may not be meant for this certificate at all: clients can have a CA of their own.
func (w *watched) choose() (*tls.Certificate, error) {
	var previous *tls.Certificate
	if w.now != nil {
		previous = w.now.cert
		w.verdict = w.judge(previous)
	}
	next, err := w.pair()
	if err != nil {
		return previous, err
	}

	v := w.judge(next)
	if v.err != nil {
		if previous != nil && w.verdict.err == nil {
			return previous, v.err
		}
		w.Logger.Warn("peers may reject the certificate", "err", v.err)
	}
	w.verdict = v
	return next, nil
}

// selfSigned makes a certificate for clients that do not verify it.
func selfSigned() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "self-signed"},
		NotBefore:    time.Now().Add(-24 * time.Hour),
		NotAfter:     time.Now().AddDate(100, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

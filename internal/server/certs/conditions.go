package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/server/health"
)

// expiryWarning is the time before its end from which a certificate is a condition.
const expiryWarning = 14 * 24 * time.Hour

// Watch reports on the certificates of a node. [Files] join it while the node starts.
type Watch struct {
	files []*watched
}

// Conditions loads the files that have changed, and returns their faults. A nil Watch has none.
func (w *Watch) Conditions() (all []health.Condition) {
	if w == nil {
		return nil
	}
	for _, f := range w.files {
		for _, c := range f.conditions() {
			all = append(all, c.About(f.CertName))
		}
	}
	return all
}

func (w *watched) conditions() (all []health.Condition) {
	l := w.current()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.wrong != "" {
		all = append(all, health.CertificateNotLoaded.New("new certificate files are not used: %s", w.wrong))
	}
	if l.cert == nil {
		return all
	}

	// Without a change of the files, only time can end a rejection.
	if w.verdict.err != nil {
		w.verdict = w.judge(l.cert)
	}
	first := w.verdict.expiresFirst
	name := "the certificate " + w.Cert
	if !first.Equal(l.cert.Leaf) {
		name = fmt.Sprintf("the CA %q of %s", first.Subject, name)
	}
	end := first.NotAfter.Format(time.RFC3339)
	switch left := time.Until(first.NotAfter); {
	case left < 0:
		return append(all, health.CertificateExpired.New("%s expired at %s", name, end))
	case left < expiryWarning:
		all = append(all, health.CertificateExpiring.New("%s expires at %s", name, end))
	}
	if err := w.verdict.err; err != nil {
		all = append(all, health.CertificateRejected.Explained(err.Error()))
	}
	return all
}

// verdict is the result of verifying a certificate as another node would, given this node's clock and CA file.
type verdict struct {
	err          error
	expiresFirst *x509.Certificate // the certificate itself, or one of its CAs
}

func (w *watched) judge(pair *tls.Certificate) verdict {
	leaf := pair.Leaf
	v := verdict{expiresFirst: leaf}
	if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		v.err = fmt.Errorf("the certificate %s is only valid from %s to %s: check the clock",
			w.Cert, leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
		return v
	}
	if w.PeerTrust == "" {
		return v
	}

	chains, err := w.peerChains(pair)
	if err != nil {
		v.err = fmt.Errorf("other nodes will reject the certificate %s (%w): "+
			"add its CA to %s on all nodes, or put the previous certificate back", w.Cert, err, w.PeerTrustName)
		return v
	}
	// A chain lasts as long as all its certificates, and one chain is enough.
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var ends []*x509.Certificate
	for _, chain := range chains {
		ends = append(ends, slices.MinFunc(chain, byEnd))
	}
	v.expiresFirst = slices.MaxFunc(ends, byEnd)
	return v
}

// peerChains verifies a certificate with the CAs of PeerTrust.
func (w *watched) peerChains(pair *tls.Certificate) ([][]*x509.Certificate, error) {
	text, err := config.ReadText(w.PeerTrust, config.PEMComments)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	sent, err := x509.ParseCertificates(slices.Concat(pair.Certificate...))
	if err != nil {
		return nil, err
	}
	return chainsOf(sent, roots, w.usage)
}

package daemon

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/server/certs"
)

// TLSConfig has the keys of TLS on the ports of a daemon. They are Apache's, which reads them from system properties
// and from the file that tls.config.file names.
type TLSConfig struct {
	TLSMode           string `prop:"tls.server.mode,important,oneof=disabled|permissive|enforcing"`
	TLSConfigFile     string `prop:"tls.config.file"`
	TLSTestMode       bool   `prop:"tls.test.mode.enable"` // without a certificate, sign one
	TLSCert           string `prop:"tls.server.certPath"`
	TLSKey            string `prop:"tls.server.keyPath"`
	TLSKeyPassword    string `prop:"tls.server.keyPassword,secret"`
	TLSTrust          string `prop:"tls.server.trustCertPath"`
	TLSNeedClientAuth string `prop:"tls.server.need.client.auth,oneof=none|optional|require"`
	TLSAuthClient     bool   `prop:"tls.server.authClient"` // a client's certificate must come from a trusted CA
	TLSProtocols      string `prop:"tls.protocols"`
	TLSCiphers        string `prop:"tls.ciphers"`
}

// Values of tls.server.mode.
const (
	TLSDisabled   = "disabled"
	TLSPermissive = "permissive"
	TLSEnforcing  = "enforcing"
)

// tlsConfigFile is Apache's default.
const tlsConfigFile = "/etc/rocketmq/tls.properties"

func defaultTLS() TLSConfig {
	return TLSConfig{
		TLSMode:           TLSPermissive,
		TLSConfigFile:     tlsConfigFile,
		TLSTestMode:       true,
		TLSNeedClientAuth: "none",
	}
}

// TLSFile reads the keys of TLS from the file that tls.config.file names. The last layer that sets the key counts.
// The default file need not exist.
func TLSFile(layers ...[]config.Setting) ([]config.Setting, error) {
	name := tlsConfigFile
	for _, layer := range layers {
		for _, s := range layer {
			if s.Key == "tls.config.file" {
				name = strings.TrimSpace(s.Value)
			}
		}
	}

	text, err := os.ReadFile(name)
	switch {
	case name == "", name == tlsConfigFile && errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, errors.New("tls.config.file: " + err.Error() +
			": name a file that this process may read, or none (tls.config.file=)")
	}
	return config.FileSettings(name, text)
}

func (c *TLSConfig) review(r *config.Review) {
	r.Absolute("tls.server.certPath", &c.TLSCert)
	r.Absolute("tls.server.keyPath", &c.TLSKey)
	r.Absolute("tls.server.trustCertPath", &c.TLSTrust)
	c.reviewCiphers(r)
	switch {
	case c.TLSMode == TLSDisabled && c.TLSNeedClientAuth == "require":
		r.Note("tls.server.need.client.auth", "no client needs a certificate, since tls.server.mode is disabled")
	case c.TLSMode == TLSDisabled:
	case c.TLSCert == "" && c.TLSKey == "" && !c.TLSTestMode:
		r.Refuse("tls.server.certPath",
			"name the certificate, and its key in tls.server.keyPath, or set tls.server.mode=disabled")
	case c.TLSCert == "" && c.TLSKey == "" && c.TLSNeedClientAuth != "none":
		r.Refuse("tls.server.certPath",
			"who wants certificates of clients needs one: name it, and its key in tls.server.keyPath")
	case c.TLSNeedClientAuth == "require" && !c.TLSAuthClient && c.TLSTrust == "":
		r.Refuse("tls.server.trustCertPath", "any certificate of a client would do: name the CA of the clients")
	case c.TLSNeedClientAuth == "require" && c.TLSMode != TLSEnforcing:
		r.Refuse("tls.server.need.client.auth",
			"clients without TLS would need no certificate: set tls.server.mode=enforcing, or use optional until they have moved")
	case c.TLSAuthClient && c.TLSNeedClientAuth == "none" && r.Set("tls.server.need.client.auth"):
		r.Note("tls.server.authClient", "no client is asked for a certificate, since tls.server.need.client.auth is none")
	case c.TLSAuthClient && c.TLSNeedClientAuth == "none":
		r.Refuse("tls.server.authClient", "no client is asked for a certificate: set tls.server.need.client.auth too, or remove this key")
	}
}

// Demands returns the protection of a server that has these keys, and this access control.
func Demands(c *TLSConfig, authentication, authorization bool) config.Protection {
	enforced := c.TLSMode == TLSEnforcing
	return config.Protection{
		TLS:            enforced,
		Certificate:    enforced && c.TLSNeedClientAuth == "require",
		Authentication: authentication,
		Authorization:  authorization,
	}
}

// TLSClientConfig has the keys of TLS for connections that a process opens.
type TLSClientConfig struct {
	TLSClientCert        string `prop:"tls.client.certPath"`
	TLSClientKey         string `prop:"tls.client.keyPath"`
	TLSClientKeyPassword string `prop:"tls.client.keyPassword,secret"`
	TLSClientTrust       string `prop:"tls.client.trustCertPath"`
	TLSAuthServer        bool   `prop:"tls.client.authServer"` // the server's certificate must come from a trusted CA
}

// ReviewTLSClient makes the paths absolute.
func (c *TLSClientConfig) ReviewTLSClient(r *config.Review) {
	r.Absolute("tls.client.certPath", &c.TLSClientCert)
	r.Absolute("tls.client.keyPath", &c.TLSClientKey)
	r.Absolute("tls.client.trustCertPath", &c.TLSClientTrust)
}

// ClientTLS reads the certificates.
func (c *TLSClientConfig) ClientTLS(log *slog.Logger) (*tls.Config, error) {
	return c.NodeClientTLS(log, "", nil)
}

// NodeClientTLS is ClientTLS for a node whose peers verify it by the CA file peerTrust.
func (c *TLSClientConfig) NodeClientTLS(log *slog.Logger, peerTrust string, watch *certs.Watch) (*tls.Config, error) {
	return certs.Files{
		Cert:         c.TLSClientCert,
		Key:          c.TLSClientKey,
		Trust:        c.TLSClientTrust,
		Password:     c.TLSClientKeyPassword,
		Logger:       log,
		CertName:     "tls.client.certPath",
		KeyName:      "tls.client.keyPath",
		TrustName:    "tls.client.trustCertPath",
		PasswordName: "tls.client.keyPassword",

		PeerTrust:     peerTrust,
		PeerTrustName: "tls.server.trustCertPath",
		Watch:         watch,
	}.Client(c.TLSAuthServer)
}

// ToolTLS returns the TLS configuration of a program that is not a daemon, or nil unless on is set or a file is named.
// The file has Apache's client keys. Without a name ToolTLS reads Apache's default file, which need not exist.
func ToolTLS(on bool, file string) (*tls.Config, error) {
	if !on && file == "" {
		return nil, nil
	}
	var named []config.Setting
	if file != "" {
		named = []config.Setting{{Key: "tls.config.file", Value: file}}
	}
	settings, err := TLSFile(named)
	if err != nil {
		return nil, err
	}

	keys := config.KeysOf(config.Spec[TLSClientConfig]{
		Inert: []config.Inert{
			{Why: "it is for servers", Keys: config.KeysOf(config.Spec[TLSConfig]{}).Names()},
			{Why: "TLS is on", Keys: []string{"tls.enable"}},
		},
		Complete: func(c *TLSClientConfig, r *config.Review) { c.ReviewTLSClient(r) },
	})
	// Without a CA any server is believed: a misspelt key must not pass.
	loaded, _, err := keys.Load(TLSClientConfig{}, true, settings)
	if err != nil {
		return nil, err
	}
	return loaded.Get().ClientTLS(nil)
}

// ConsoleTLS returns the client configuration for the console of a process that opens no other connections. The
// console calls name servers and brokers with this server's certificate, in case they require TLS as this one does.
func (c *TLSConfig) ConsoleTLS(log *slog.Logger) (*tls.Config, error) {
	return c.ConsoleTLSAs(TLSClientConfig{}, log)
}

// ConsoleTLSAs is ConsoleTLS with the client keys in as, which are needed where clients and servers have different CAs.
func (c *TLSConfig) ConsoleTLSAs(as TLSClientConfig, log *slog.Logger) (*tls.Config, error) {
	if c.TLSMode != TLSEnforcing {
		return nil, nil
	}
	as.TLSClientTrust = cmp.Or(as.TLSClientTrust, c.TLSTrust)
	// A server that only asks for a certificate would reject one from the CA of the servers.
	twoCAs := c.TLSTrust != "" && c.TLSTrust != as.TLSClientTrust
	if as.TLSClientCert == "" && (!twoCAs || c.TLSNeedClientAuth == "require") {
		as.TLSClientCert = c.TLSCert
		as.TLSClientKey = c.TLSKey
		as.TLSClientKeyPassword = c.TLSKeyPassword
	}
	return as.ClientTLS(log)
}

// ServerTLS reads the certificates.
func (c *TLSConfig) ServerTLS(log *slog.Logger) (certs.Port, error) {
	return c.NodeTLS(log, "")
}

// NodeTLS is ServerTLS for a server whose peers verify it by the CA file peerTrust.
func (c *TLSConfig) NodeTLS(log *slog.Logger, peerTrust string) (port certs.Port, err error) {
	port.Watch = &certs.Watch{}
	if c.TLSMode == TLSDisabled {
		return port, nil
	}

	auth := tls.NoClientCert
	// A required certificate is always verified. An optional one only if a key asks for that or names the CAs.
	verify := c.TLSAuthClient || c.TLSTrust != ""
	switch {
	case c.TLSNeedClientAuth == "require":
		auth = tls.RequireAndVerifyClientCert
	case c.TLSNeedClientAuth == "optional" && verify:
		auth = tls.VerifyClientCertIfGiven
	case c.TLSNeedClientAuth == "optional":
		auth = tls.RequestClientCert
	}

	files := certs.Files{
		Cert:         c.TLSCert,
		Key:          c.TLSKey,
		Trust:        c.TLSTrust,
		Password:     c.TLSKeyPassword,
		Logger:       log,
		CertName:     "tls.server.certPath",
		KeyName:      "tls.server.keyPath",
		TrustName:    "tls.server.trustCertPath",
		PasswordName: "tls.server.keyPassword",

		PeerTrust:     peerTrust,
		PeerTrustName: "tls.client.trustCertPath",
		Watch:         port.Watch,
	}
	files.MinVersion, _ = c.minVersion() // both were reviewed
	files.Ciphers, _ = c.ciphers()
	port.Required = c.TLSMode == TLSEnforcing
	port.Config, err = files.Server(auth)
	return port, err
}

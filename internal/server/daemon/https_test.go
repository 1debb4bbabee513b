package daemon

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/certs/certtest"
)

// Proves that one port serves HTTP and HTTPS beside a silent client, and that profiles pass the guard and omit the command line.
func TestHTTPS(t *testing.T) {
	c := defaultTLS()
	port, err := c.ServerTLS(nil)
	require.NoError(t, err)
	console := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "encrypted: ", r.TLS != nil) })
	h, err := ListenHTTP(t.Context(), HTTPOptions{
		Address: "127.0.0.1",
		TLS:     port.Config,
		Console: console,
		Guard: func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprint(w, "guarded: ")
				next.ServeHTTP(w, r)
			})
		},
	})
	require.NoError(t, err)
	silent, err := net.Dial("tcp", h.Addr().String())
	require.NoError(t, err)

	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, Timeout: time.Minute}
	for address, want := range map[string]string{
		"http://%s/":                     "encrypted: false",
		"https://%s/":                    "encrypted: true",
		"https://%s/debug/pprof/cmdline": "guarded: Unknown profile\n",
	} {
		resp, err := client.Get(fmt.Sprintf(address, h.Addr()))
		require.NoError(t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, string(text))
	}
	client.CloseIdleConnections()
	require.NoError(t, silent.Close())
	require.NoError(t, h.Shutdown(t.Context()))
}

// Proves that the console of a name server reaches servers whose clients have a CA of their own.
func TestConsoleWithTwoCAs(t *testing.T) {
	servers, clients := certtest.NewCA(t), certtest.NewCA(t)
	for _, need := range []string{"optional", "require"} {
		c := TLSConfig{TLSMode: TLSEnforcing, TLSTrust: clients.File, TLSNeedClientAuth: need}
		c.TLSCert, c.TLSKey = servers.Issue(t, "node", time.Hour)
		as := TLSClientConfig{TLSClientTrust: servers.File}
		if need == "require" {
			as.TLSClientCert, as.TLSClientKey = clients.Issue(t, "console", time.Hour)
		}
		port, err := c.ServerTLS(nil)
		require.NoError(t, err)
		h, err := ListenHTTP(t.Context(), HTTPOptions{Address: "127.0.0.1", TLS: port.Config})
		require.NoError(t, err)

		config, err := c.ConsoleTLSAs(as, nil)
		require.NoError(t, err)
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}, Timeout: time.Minute}
		resp, err := client.Get("https://" + h.Addr().String() + "/healthz")
		require.NoError(t, err, need)
		require.NoError(t, resp.Body.Close())
		require.NoError(t, h.Shutdown(t.Context()))
	}
}

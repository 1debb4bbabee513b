package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	_ "rmq/internal/lab/labtest" // the disk may be nearly full
	"rmq/remoting/protocol"
)

// Proves who is served: without passwords browsers of this host that name it by an address, with them everybody who has
// one; and that nothing changes without the token of our own forms.
func TestAdmission(t *testing.T) {
	file := filepath.Join(t.TempDir(), "passwords")
	require.NoError(t, os.WriteFile(file, []byte("# operators\n\nann:a:b c\r\nbob:secret\n"), 0o600))
	open, err := New(Options{})
	require.NoError(t, err)
	closed, err := New(Options{PasswordFile: file})
	require.NoError(t, err)
	const here = "127.0.0.1:5"
	for _, c := range []struct {
		name       string
		c          *Console
		from, host string
		change     func(r *http.Request)
		want       int
	}{
		{"this host", open, here, "127.0.0.1:10918", nil, 200},
		{"this host, IPv6", open, "[::1]:5", "[::1]:10918", nil, 200},
		{"localhost", open, here, "localhost:10918", nil, 200},
		{"another host", open, "10.0.0.9:5", "10.0.0.1:10918", nil, 403},
		{"a name that was made to lead here", open, here, "evil.example:10918", nil, 403},
		{"a name that looks like an address", open, here, "127.0.0.1.evil.example", nil, 403},
		{"through a proxy", open, here, "127.0.0.1:10918", func(r *http.Request) { r.Header.Set("X-Forwarded-For", "10.0.0.9") }, 403},
		{"through a plain nginx", open, here, "127.0.0.1:10918", func(r *http.Request) { r.ProtoMinor = 0 }, 403},
		{"no password", closed, here, "localhost", nil, 401},
		{"password", closed, "10.0.0.9:5", "mq.example", func(r *http.Request) { r.SetBasicAuth("bob", "secret") }, 200},
		{"password with a colon", closed, "10.0.0.9:5", "mq.example", func(r *http.Request) { r.SetBasicAuth("ann", "a:b c") }, 200},
		{"another's password", closed, here, "localhost", func(r *http.Request) { r.SetBasicAuth("ann", "secret") }, 401},
		{"a comment", closed, here, "localhost", func(r *http.Request) { r.SetBasicAuth("# operators", "") }, 401},
	} {
		for _, path := range []string{"/static/console.css", "/nothing"} {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.RemoteAddr, r.Host = c.from, c.host
			if c.change != nil {
				c.change(r)
			}
			w := httptest.NewRecorder()
			c.c.ServeHTTP(w, r)
			want := c.want
			if path != "/nothing" {
				want = 200 // the login form needs it
			} else if want == 200 {
				want = 404
			}
			require.Equal(t, want, w.Code, "%s %s: %s", c.name, path, w.Body)
			require.Equal(t, want == 401, w.Header().Get("WWW-Authenticate") != "", c.name)
			require.Contains(t, w.Header().Get("Content-Security-Policy"), "default-src 'none'", c.name)
		}
	}

	for token, want := range map[string]int{"": 403, "x": 403, open.token(login{Name: "ann"}): 403, open.token(login{}): 400} { // 400: it has no such action
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("do=nothing&token="+token))
		r.RemoteAddr, r.Host = here, "localhost"
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		open.ServeHTTP(w, r)
		require.Equal(t, want, w.Code, "%s", w.Body)
	}

	require.NoError(t, os.Remove(file))
	w := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.SetBasicAuth("bob", "secret")
	closed.ServeHTTP(w, r)
	require.Equal(t, http.StatusServiceUnavailable, w.Code, "without its file it refuses all users")
}

// Proves that a password file without users, or that is not one, is refused at once and says why.
func TestPasswordFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "passwords")
	_, err := New(Options{PasswordFile: file})
	require.ErrorIs(t, err, os.ErrNotExist)
	for text, want := range map[string]string{
		"":                                "names no user: write a line name:password",
		"# ann:x\n":                       "names no user: write a line name:password",
		"ann:x\nbob\n":                    ":2: write name:password",
		":x\n":                            ":1: write name:password",
		"ann:\n":                          ":1: write name:password",
		"a:" + strings.Repeat("x", 1<<17): "token too long",
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		_, err := New(Options{PasswordFile: file})
		require.ErrorContains(t, err, want)
	}
}

// Proves that a console which may not ask a cluster with access control names the key that helps.
func TestUnsigned(t *testing.T) {
	no := fmt.Errorf("topics: %w", &protocol.RemoteError{Code: protocol.ResponseNoPermission, Remark: "access denied"})
	keys := []string{"innerClientAuthenticationCredentials", "consolePasswordFile"}
	for _, c := range []struct {
		o    Options
		want string
	}{
		{Options{PasswordFile: "p"}, keys[0]},
		{Options{}, keys[1]},
		{Options{Credentials: auth.Credentials{AccessKey: "node", SecretKey: "s"}}, keys[1]},
		{Options{PasswordFile: "p", Credentials: auth.Credentials{AccessKey: "node", SecretKey: "s"}}, ""},
	} {
		who := (&access{o: &c.o, login: login{Name: c.o.PasswordFile}}).reader(httptest.NewRequest(http.MethodGet, "/", nil))
		for _, key := range keys {
			require.Equal(t, key == c.want, strings.Contains(who.explain(no), key), "%s: %+v", key, c.o)
			require.NotContains(t, who.explain(&protocol.RemoteError{Code: protocol.ResponseSystemError}), key)
		}
	}
}

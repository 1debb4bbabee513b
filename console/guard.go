package console

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"rmq/internal/config"
	"rmq/internal/daemon"
)

// passwords are the hashes of "name:password" of all who may use the console.
type passwords [][sha256.Size]byte

// readPasswords reads a file with lines name:password. It skips blank lines and those that begin with #.
func readPasswords(name string) (passwords, error) {
	text, err := config.ReadText(name)
	if err != nil {
		return nil, err
	}

	var all passwords
	lines := bufio.NewScanner(bytes.NewReader(text))
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		user, password, ok := strings.Cut(line, ":")
		if !ok || user == "" || password == "" {
			return nil, fmt.Errorf("%s:%d: write name:password", name, n)
		}
		all = append(all, sha256.Sum256([]byte(line)))
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s names no user: write a line name:password", name)
	}
	return all, nil
}

// has reports whether a user has this password. It compares with every entry, so that its duration leaks nothing.
func (p passwords) has(user, password string) bool {
	given := sha256.Sum256([]byte(user + ":" + password))
	found := 0
	for _, known := range p {
		found |= subtle.ConstantTimeCompare(given[:], known[:])
	}
	return found == 1
}

// refusal is the HTTP status and the reason for a request that is not served.
type refusal struct {
	code int
	why  error
}

// wrongToken refuses a form that lacks the token of this process.
var wrongToken = &refusal{
	http.StatusForbidden,
	say("this page is older than the process that serves it, or the request came from elsewhere: nothing was changed. Load the page again"),
}

// admit returns nil if a request may be served, and otherwise the refusal. With a password file every user needs a
// password. Without one, only browsers of this host are served.
func (c *Console) admit(r *http.Request) *refusal {
	if c.o.PasswordFile != "" {
		// Read the file for every request, so that changes take effect at once.
		known, err := readPasswords(c.o.PasswordFile)
		if err != nil {
			c.o.Logger.Warn("the console rejects all users: its password file cannot be read",
				"consolePasswordFile", err)
			return &refusal{
				http.StatusServiceUnavailable,
				say("the consolePasswordFile of this server cannot be read, its log says why"),
			}
		}
		user, password, ok := r.BasicAuth()
		if !ok || !known.has(user, password) {
			return &refusal{
				http.StatusUnauthorized,
				say("give a name and password of the consolePasswordFile of this server"),
			}
		}
	} else if !daemon.FromThisHost(r) {
		return &refusal{
			http.StatusForbidden,
			say("without consolePasswordFile the console is for browsers of its own host: open it there, by an address or as localhost"),
		}
	}

	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return nil
	case http.MethodPost:
		r.Body = http.MaxBytesReader(nil, r.Body, maxForm)
		if err := r.ParseForm(); err != nil {
			if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
				return &refusal{http.StatusRequestEntityTooLarge, say("a form has at most %s bytes", large.Limit)}
			}
			return &refusal{http.StatusBadRequest, say("this form cannot be read: %s", err)}
		}
		// Any site can make a browser post a form here, but only our own pages have the token.
		token := r.PostForm.Get("token")
		if subtle.ConstantTimeCompare([]byte(token), []byte(c.token)) != 1 {
			return wrongToken
		}
		return nil
	}
	return &refusal{http.StatusMethodNotAllowed, say("use GET or POST")}
}

// maxForm limits a form, in bytes. It fits an encoded message of the usual maximum size.
const maxForm = 16 << 20

// protect sets the headers that keep a browser from contacting other origins, from showing the page in a frame, and
// from caching it.
func protect(h http.Header) {
	h.Set("Content-Security-Policy",
		"default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "+
			"form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

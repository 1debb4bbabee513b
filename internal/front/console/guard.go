package console

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"rmq/internal/server/daemon"
)

// refusal is the HTTP status and the reason for a request that is not served.
type refusal struct {
	code int
	why  error
}

// wrongToken refuses a form that lacks the token of this process.
var wrongToken = &refusal{
	http.StatusForbidden,
	say("this page is older than the process that serves it, or the request came from elsewhere: nothing was changed. Open the page again from the menu"),
}

var (
	noLogin    = &refusal{http.StatusUnauthorized, nil}
	wrongLogin = &refusal{http.StatusUnauthorized, say("unknown user or wrong password")}
	needsHTTPS = &refusal{http.StatusForbidden, say("this server requires TLS: open the same address with https://")}
)

// admitted returns a handler that calls serve for the requests that may be served.
func (c *Console) admitted(serve func(http.ResponseWriter, *http.Request, *access)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		a, no := c.admit(r)
		if no == nil {
			defer a.close(r.Context())
			no = c.checkForm(r, a.login)
		}
		// Only a form of our own pages is shown again: another site must not fill one in.
		own := no == wrongToken && r.Header.Get("Sec-Fetch-Site") == "same-origin"
		switch p := pageAt(r.URL.Path); {
		case own && p != nil:
			why := say("nothing was changed, because the server has restarted or the login has changed: send the form again")
			c.showWith(w, r, a, p, note{Text: why, Bad: true})
		case no != nil:
			c.refuse(w, r, a, no)
		default:
			serve(w, r, a)
		}
	}
}

// Guard restricts h to those who may do everything in the console.
func (c *Console) Guard(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a, no := c.admit(r)
		if no == nil {
			a.close(r.Context())
			if !a.Super() {
				no = &refusal{http.StatusForbidden, say("only a super user may open this page")}
			}
		}
		if no != nil {
			protect(w.Header())
			c.refuse(w, r, a, no)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// admit returns the access of a request's sender, which the caller closes, or the refusal.
func (c *Console) admit(r *http.Request) (*access, *refusal) {
	if who, ok := c.sessions.find(sessionID(r)); ok {
		a, no := c.verify(r, who)
		if no == wrongLogin {
			c.sessions.end(sessionID(r))
		}
		return a, no
	}

	d := demand{some: true, all: true}
	if c.o.PasswordFile == "" {
		d = c.demand(r)
	}
	name, password, basic := r.BasicAuth()
	switch {
	case basic && (d.some || d.at.IsZero()):
		return c.attempt(r, login{Name: name, password: password})
	case !d.all && daemon.FromThisHost(r):
		return c.enter(r, login{})
	case d.some:
		return nil, c.askForLogin(r)
	}
	return nil, &refusal{
		http.StatusForbidden,
		say("without consolePasswordFile the console is for browsers of its own host: open it there, by an address or as localhost"),
	}
}

func (c *Console) enter(r *http.Request, who login) (*access, *refusal) {
	a, err := c.open(r, who)
	if err != nil {
		return nil, &refusal{http.StatusServiceUnavailable, err}
	}
	return a, nil
}

// askForLogin does not ask for a password that would cross the network in plain text in vain.
func (c *Console) askForLogin(r *http.Request) *refusal {
	if c.o.PasswordFile == "" && c.tooPlain(r) {
		return needsHTTPS
	}
	return noLogin
}

// tooPlain reports whether a user of the brokers may not log in on the connection of r.
func (c *Console) tooPlain(r *http.Request) bool {
	return c.o.UsersNeedTLS && r.TLS == nil && !peerOf(r).IsLoopback()
}

func peerOf(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // zero without TCP
	return from.Addr()
}

// demand records whether some, or all, of the responding brokers require users.
type demand struct {
	some, all bool
	at        time.Time // zero: no broker has responded yet
}

// demand asks the brokers whether they require users. If none responds, their last response holds.
func (c *Console) demand(r *http.Request) (last demand) {
	if c.o.UsersRequired != nil {
		required := c.o.UsersRequired()
		return demand{some: required, all: required, at: time.Now()}
	}
	if d := c.lastDemand.Load(); d != nil {
		last = *d
	}
	// Strangers must not make the console connect to every broker for each of their requests.
	if (last.all || !daemon.FromThisHost(r)) && time.Since(last.at) < time.Second {
		return last
	}
	a, err := c.open(r, login{})
	if err != nil {
		return last
	}
	defer a.close(r.Context())

	verdicts, _ := c.askBrokers(r.Context(), a) // the page reports that error
	d := demand{all: true}
	for _, v := range verdicts {
		if v.responds() {
			d.some = d.some || v.requires()
			d.all = d.all && v.requires()
			d.at = time.Now()
		}
	}
	if d.at.IsZero() {
		return last
	}
	c.lastDemand.Store(&d)
	return d
}

// Of the recent failures in a lane, the log has the first ones, and then about one a minute.
const (
	loggedFailures = 10
	logEvery       = 60
)

// attempt is verify for a password that may be a guess.
func (c *Console) attempt(r *http.Request, who login) (a *access, no *refusal) {
	no = &refusal{http.StatusServiceUnavailable, context.Canceled}
	failures := c.throttle().laneOf(peerOf(r), who.Name).try(r.Context(), func() bool {
		a, no = c.verify(r, who)
		return no == nil
	})
	if failures > 0 && (failures <= loggedFailures || failures%logEvery == 0) {
		c.o.Logger.Warn("console login failed",
			"user", fmt.Sprintf("%.128s", who.Name), "peer", r.RemoteAddr, "failures", failures, "why", no.why.Error())
	}
	return a, no
}

// verify checks a name and password against the password file, and then at the brokers. Every request does so, and so
// changes take effect at once.
func (c *Console) verify(r *http.Request, who login) (*access, *refusal) {
	if c.o.PasswordFile == "" || who.user {
		return c.verifyUser(r, who)
	}
	known, err := readPasswords(c.o.PasswordFile)
	if known.has(who.Name, who.password) {
		return c.enter(r, who)
	}

	a, no := c.verifyUser(r, who)
	switch {
	case no == nil:
		return a, nil
	case err != nil:
		c.o.Logger.Warn("the console's password file cannot be read", "consolePasswordFile", err)
		return nil, &refusal{
			http.StatusServiceUnavailable,
			say("the consolePasswordFile of this server cannot be read, its log says why"),
		}
	case no != wrongLogin:
		return nil, &refusal{http.StatusUnauthorized, errors.Join(wrongLogin.why, no.why)}
	}
	return nil, no
}

// verifyUser admits a user whom at least one broker accepts.
func (c *Console) verifyUser(r *http.Request, who login) (*access, *refusal) {
	if c.tooPlain(r) {
		return nil, needsHTTPS
	}
	if who.Name == "" || who.password == "" {
		return nil, wrongLogin
	}
	who.user = true
	a, no := c.enter(r, who)
	if no != nil {
		return nil, no
	}

	verdicts, err := c.askBrokers(r.Context(), a)
	responded := false
	for _, v := range verdicts {
		responded = responded || v.responds()
		err = errors.Join(err, v.err)
		if v.accepts() {
			a.permits = append(a.permits, v.permit)
		}
	}
	if len(a.permits) > 0 {
		return a, nil
	}
	a.close(r.Context())
	if responded {
		return nil, wrongLogin
	}
	return nil, &refusal{http.StatusServiceUnavailable, say("no broker can check the login: %s", err)}
}

// token returns the value that the forms of a login carry. Any site can make a browser post a form here, but neither
// that site nor another login can read the token.
func (c *Console) token(who login) string {
	mac := hmac.New(sha256.New, c.key)
	_, _ = fmt.Fprint(mac, who.user, who.Name) // writing to a hash never fails
	return hex.EncodeToString(mac.Sum(nil))
}

// checkForm returns nil for a request that only reads, and for a form of our own pages.
func (c *Console) checkForm(r *http.Request, who login) *refusal {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return nil
	case http.MethodPost:
		no := readForm(r, maxForm)
		if no == nil && !hmac.Equal([]byte(r.PostForm.Get(fieldToken)), []byte(c.token(who))) {
			return wrongToken
		}
		return no
	}
	return &refusal{http.StatusMethodNotAllowed, say("use GET or POST")}
}

func readForm(r *http.Request, maxBytes int64) *refusal {
	r.Body = http.MaxBytesReader(nil, r.Body, maxBytes)
	err := r.ParseForm()
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &refusal{http.StatusRequestEntityTooLarge, say("a form has at most %s bytes", large.Limit)}
	}
	if err != nil {
		return &refusal{http.StatusBadRequest, say("this form cannot be read: %s", err)}
	}
	return nil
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

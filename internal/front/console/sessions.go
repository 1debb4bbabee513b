package console

import (
	"crypto/rand"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

// sessions has the passwords that browsers have logged in with. A session grants nothing: every request checks its
// password again. Safe for concurrent use.
type sessions struct {
	mu   sync.Mutex
	byID map[string]session
}

type session struct {
	login
	began time.Time
}

// A session lasts for a shift. Each name has a limit of its own, so that nobody can push out the sessions of others.
const (
	sessionTime     = 12 * time.Hour
	sessionsPerName = 32
)

// begin returns the id of a new session.
func (s *sessions) begin(who login) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var own []string
	for id, old := range s.byID {
		if time.Since(old.began) > sessionTime {
			delete(s.byID, id)
		} else if old.Name == who.Name {
			own = append(own, id)
		}
	}
	if len(own) >= sessionsPerName {
		oldest := slices.MinFunc(own, func(a, b string) int { return s.byID[a].began.Compare(s.byID[b].began) })
		delete(s.byID, oldest)
	}
	id := rand.Text()
	s.byID[id] = session{who, time.Now()}
	return id
}

func (s *sessions) find(id string) (login, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, ok := s.byID[id]
	return found.login, ok && time.Since(found.began) <= sessionTime
}

// renew replaces the login of a session, if there is one.
func (s *sessions) renew(id string, who login) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.byID[id]; ok {
		s.byID[id] = session{who, old.began}
	}
}

func (s *sessions) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

// sessionCookie returns the cookie for a session. Its name has the port, because the consoles of a host share cookies.
func sessionCookie(r *http.Request, id string) *http.Cookie {
	_, port, _ := net.SplitHostPort(r.Host) // "" for the usual one
	return &http.Cookie{
		Name:     "rmq_session" + port,
		Value:    id,
		Path:     "/",
		HttpOnly: true,
		Secure:   r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
		SameSite: http.SameSiteLaxMode,
	}
}

// sessionID returns the session that a request names, or "".
func sessionID(r *http.Request) string {
	cookie, err := r.Cookie(sessionCookie(r, "").Name)
	if err != nil {
		return ""
	}
	return cookie.Value
}

// maxLoginForm limits the form that strangers may send, in bytes.
const maxLoginForm = 16 << 10

// logIn handles the login form.
func (c *Console) logIn(w http.ResponseWriter, r *http.Request) {
	no := readForm(r, maxLoginForm)
	// Another site must not log a browser in under a name of its choice.
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" && site != "same-origin" {
		no = wrongToken
	}
	var a *access
	if no == nil {
		a, no = c.attempt(r, login{Name: r.PostForm.Get("user"), password: r.PostForm.Get("password")})
	}
	if no != nil {
		c.refuse(w, r, nil, no)
		return
	}
	defer a.close(r.Context())

	c.o.Logger.Info("console login", "user", a.Name, "peer", r.RemoteAddr)
	c.sessions.end(sessionID(r))
	http.SetCookie(w, sessionCookie(r, c.sessions.begin(a.login)))
	http.Redirect(w, r, ownPage(r.PostForm.Get("next")), http.StatusSeeOther)
}

func (c *Console) logOut(w http.ResponseWriter, r *http.Request) {
	// The cluster is not asked, so that this also works while it is down.
	if who, ok := c.sessions.find(sessionID(r)); ok {
		if no := c.checkForm(r, who); no != nil {
			c.refuse(w, r, nil, no)
			return
		}
		c.sessions.end(sessionID(r))
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// ownPage returns the path and query of an address if it names a page of the console, and otherwise the first page.
func ownPage(address string) string {
	u, err := url.Parse(address)
	if err != nil || pageAt(u.Path) == nil {
		return "/"
	}
	return (&url.URL{Path: u.Path, RawQuery: u.RawQuery}).String()
}

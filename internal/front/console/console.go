package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"io/fs"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"

	"rmq/auth"
	"rmq/internal/front/overview"
)

// Options configure which cluster a [Console] shows, and who may use it.
type Options struct {
	NameServers []string // host:port
	// PasswordFile has a line name:password for each operator, who may do everything. Where brokers require users,
	// those log in too. Without either, only browsers of this host are served, and they need no password.
	PasswordFile string
	TLS          *tls.Config // of connections to name servers and brokers; nil: none
	// Credentials are the node secret. It signs the requests of operators, and those for the lists that users see.
	Credentials auth.Credentials
	Logger      *slog.Logger // nil: none
	// UsersNeedTLS makes the brokers' users log in over HTTPS, or from this host.
	UsersNeedTLS bool

	// Broker is the address of the broker that serves this console, if one does. It checks logins while no name server responds.
	Broker string
	// UsersRequired reports whether that broker requires users now. nil: the registered brokers are asked.
	UsersRequired func() bool
}

// Console serves the pages. Safe for concurrent use.
type Console struct {
	o         Options
	key       []byte // of the tokens in forms
	mux       *http.ServeMux
	notes     notes
	submitted submitted
	sessions  sessions
	throttle  func() *throttle // made for the first login
	closed    atomic.Bool

	// The last findings about the cluster, for the time in which it does not respond.
	lastBrokers atomic.Pointer[[]overview.Node]
	lastDemand  atomic.Pointer[demand]
}

// New makes a console. It connects to no node before the first page. The error is about the password file.
func New(o Options) (*Console, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	// Every request reads the password file again. Reading it here reports a bad file at the start.
	if o.PasswordFile != "" {
		if _, err := readPasswords(o.PasswordFile); err != nil {
			return nil, err
		}
	}

	c := &Console{
		o:         o,
		key:       []byte(rand.Text()),
		mux:       http.NewServeMux(),
		notes:     notes{texts: map[string]note{}},
		submitted: submitted{results: map[formHash]func() note{}},
		sessions:  sessions{byID: map[string]session{}},
		throttle:  sync.OnceValue(newThrottle),
	}
	if o.Broker != "" {
		c.lastBrokers.Store(&[]overview.Node{{Addr: o.Broker}})
	}
	files, err := fs.Sub(static, "static")
	if err != nil {
		return nil, err
	}
	fileServer := http.StripPrefix("/static/", http.FileServerFS(files))
	c.mux.Handle("GET /static/", fileServer)
	for _, p := range pages {
		path := p.path
		// The pattern "/" alone would match every path.
		if path == "/" {
			path = "/{$}"
		}
		c.mux.Handle("GET "+path, c.admitted(func(w http.ResponseWriter, r *http.Request, a *access) {
			c.show(w, r, a, p)
		}))
		c.mux.Handle("POST "+path, c.admitted(func(w http.ResponseWriter, r *http.Request, a *access) {
			c.act(w, r, a, p)
		}))
	}
	// An empty page, from which console.js finds out whether the server responds, and takes the current token.
	c.mux.Handle("GET /alive", c.admitted(func(w http.ResponseWriter, r *http.Request, a *access) {
		c.render(w, r, http.StatusOK, "", &shown{Title: "Cluster", Login: a})
	}))
	c.mux.Handle("GET /dead/export", c.admitted(c.exportDead))
	c.mux.HandleFunc("GET /login", func(w http.ResponseWriter, r *http.Request) {
		c.refuse(w, r, nil, c.askForLogin(r))
	})
	c.mux.HandleFunc("POST /login", c.logIn)
	c.mux.HandleFunc("POST /logout", c.logOut)
	c.mux.Handle("/", c.admitted(func(w http.ResponseWriter, r *http.Request, a *access) {
		why := say("there is no page %s", r.URL.Path)
		c.refuse(w, r, a, &refusal{http.StatusNotFound, why})
	}))
	return c, nil
}

// Close makes the console reject further requests. Each running one closes its own connections.
func (c *Console) Close(context.Context) error {
	c.closed.Store(true)
	return nil
}

// reader returns the reader who sent a request, with advice in case the cluster denies the console access.
func (a *access) reader(r *http.Request) reader {
	who := readerOf(r)
	switch {
	case a.Name == "":
		who.advice = adviceNoPasswordFile
	case !a.user && !a.hasSecret():
		who.advice = adviceNoCredentials
	}
	return who
}

// Advice for an operator whose console the cluster denies access. Each is a key of [texts].
const (
	adviceNoPasswordFile = "A part of this cluster requires users: log in at /login, or name a consolePasswordFile in the configuration of this server."
	adviceNoCredentials  = "The console signs its requests with innerClientAuthenticationCredentials: set it in the configuration of this server, the same as at all nodes."
)

func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	protect(w.Header())
	c.mux.ServeHTTP(w, r)
}

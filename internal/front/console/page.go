package console

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"errors"
	"html/template"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"time"

	"rmq/client"
	"rmq/internal/wire/acl"
	"rmq/message"
	"rmq/remoting/protocol"
)

// page is one address of the console.
type page struct {
	path  string
	file  string // its template in pages/
	title string
	nav   string // path of the entry to mark in the navigation; a page with nav == path is such an entry
	// ofCluster leaves the page out of the navigation of a user without Get on the cluster.
	ofCluster bool
	// view gathers the data of the page. It may return partial data together with an error.
	view func(ctx context.Context, v *visit) (any, error)
	// actions handle the forms of the page, by the value of their field "do".
	actions map[string]action
}

// visit is one request for a page, or for one of its actions.
type visit struct {
	reader
	*client.Admin
	form   url.Values // the query of the address, or the form that was sent
	access *access
}

func (a *access) visit(r *http.Request, form url.Values) (*visit, error) {
	if a.client == nil {
		return nil, errNoServers
	}
	return &visit{a.reader(r), a.client.Admin(), form, a}, nil
}

var pages = []*page{
	clusterPage,
	topicsPage,
	topicPage,
	litePage,
	groupsPage,
	groupPage,
	clientsPage,
	clientPage,
	messagesPage,
	messagePage,
	tracePage,
	deadPage,
	usersPage,
	userPage,
	configPage,
}

// pageAt returns the page with a path, or nil.
func pageAt(path string) *page {
	for _, p := range pages {
		if p.path == path {
			return p
		}
	}
	return nil
}

//go:embed static
var static embed.FS

//go:embed pages
var files embed.FS

// templates are parsed once. Each request uses a clone with the functions for its reader's language and time zone.
var templates = func() map[string]*template.Template {
	layout := template.New("layout.html")
	layout = layout.Funcs(reader{}.functions()).Funcs(new(shown).functions(reader{}))
	layout = template.Must(layout.ParseFS(files, "pages/layout.html"))
	all := map[string]*template.Template{"": layout}
	for _, p := range pages {
		clone := template.Must(layout.Clone())
		all[p.file] = template.Must(clone.ParseFS(files, "pages/"+p.file))
	}
	return all
}()

// shown is the data of a template.
type shown struct {
	Title    string
	Nav      string
	Pages    []*page
	Token    string
	Login    *access // nil if the visitor was not admitted
	Session  bool    // the visitor can log out
	Next     string  // the page after the login form; "": there is no such form
	Note     note
	Input    input // of the form that the note is about, unless that has succeeded
	Error    string
	Retry    bool // the page has failed for a reason that may pass, and has no input to lose
	Data     any
	Now      time.Time
	OtherURL template.URL // this page in the other language; "": there is no such address
}

// functions returns the functions of the templates that depend on this page.
func (s *shown) functions(who reader) template.FuncMap {
	all := s.Input.functions()
	// none explains an empty list. It makes the claim only if nothing can be missing from the list.
	all["none"] = func(claim string) string {
		switch {
		case s.Error != "":
			return who.say("unknown")
		case !s.Login.Super():
			return who.say("None that this login may see.")
		}
		return who.say(claim)
	}
	return all
}

// Path and Name are for the navigation.
func (p *page) Path() string { return p.path }
func (p *page) Name() string { return p.title }

// viewTime and actionTime limit the duration of a page and of an action. partTime limits the wait for a part that a
// page can do without, such as the row of a broker that hangs.
const (
	viewTime   = 10 * time.Second
	partTime   = 2 * time.Second
	actionTime = 30 * time.Second
)

// show serves a GET of a page.
func (c *Console) show(w http.ResponseWriter, r *http.Request, a *access, p *page) {
	q := r.URL.Query()
	// A change of language goes into a cookie. The redirect takes it out of the address.
	if to := q.Get("language"); to != "" {
		q.Del("language")
		rememberLanguage(w, to)
		http.Redirect(w, r, p.path+"?"+q.Encode(), http.StatusSeeOther)
		return
	}
	c.showWith(w, r, a, p, c.notes.take(q.Get("note")))
}

// showWith serves a page with a note, and with the input of the form if r has one.
func (c *Console) showWith(w http.ResponseWriter, r *http.Request, a *access, p *page, n note) {
	ctx, cancel := context.WithTimeout(r.Context(), viewTime)
	defer cancel()
	who := a.reader(r)
	s := &shown{
		Title: p.title,
		Nav:   p.nav,
		Login: a,
		Note:  n,
		Input: input(r.PostForm),
	}
	q := r.URL.Query()
	q.Del("note")
	v, err := a.visit(r, q)
	if err == nil {
		s.Data, err = p.view(ctx, v)
	}

	// A page with partial data shows the error, but still counts as a success.
	code := http.StatusOK
	if err != nil {
		s.Error = who.explain(err)
		if s.Data == nil {
			code = statusOf(err)
		}
	}

	other := map[language]language{
		english: chinese,
		chinese: english,
	}
	q.Set("language", string(other[who.lang]))
	s.OtherURL = template.URL(p.path + "?" + q.Encode()) //nolint:gosec // encoded
	c.render(w, r, code, p.file, s)
}

// absent is a text for something that does not exist.
type absent struct{ *text }

func (absent) Is(target error) bool { return target == client.ErrNotFound }

// statusOf returns the HTTP status for an error of the cluster.
func statusOf(err error) int {
	switch {
	case answered(err, protocol.ResponseNoPermission):
		return http.StatusForbidden
	case errors.Is(err, client.ErrNotFound), errors.Is(err, client.ErrNoRoute):
		return http.StatusNotFound
	}
	return http.StatusBadGateway
}

// exportDead serves the dead letters of a group as a download. It has no timeout of its own.
func (c *Console) exportDead(w http.ResponseWriter, r *http.Request, a *access) {
	q := r.URL.Query()
	v, err := a.visit(r, q)
	if err == nil {
		// Once the download has begun, it cannot report a missing right.
		_, err = v.Route(r.Context(), message.DLQPrefix+q.Get("group"))
	}
	if err != nil {
		c.refuse(w, r, a, &refusal{statusOf(err), err})
		return
	}

	filename := "dead-letters-" + q.Get("group") + ".jsonl"
	disposition := mime.FormatMediaType("attachment", map[string]string{"filename": filename})
	w.Header().Set("Content-Type", "application/x-ndjson; charset=utf-8")
	w.Header().Set("Content-Disposition", disposition)

	if err := exportDead(r.Context(), v, w); err != nil {
		c.o.Logger.Warn("a download of dead letters broke off", "err", err)
		// Abort the response, so that the browser does not take a partial file for a complete one.
		panic(http.ErrAbortHandler)
	}
}

// refuse answers with a page that shows only the reason of the refusal, or the login form. a may be nil.
func (c *Console) refuse(w http.ResponseWriter, r *http.Request, a *access, no *refusal) {
	s := &shown{Title: "Rejected", Login: a}
	if no.why != nil {
		s.Error = readerOf(r).explain(no.why)
	}
	if no.code == http.StatusUnauthorized {
		s.Title = "Log in"
		s.Next = ownPage(cmp.Or(r.PostForm.Get("next"), r.URL.RequestURI()))
		// With this header a browser would cover the form with a dialogue, from which there is no logout.
		if !strings.Contains(r.Header.Get("Accept"), "text/html") {
			w.Header().Set("WWW-Authenticate", `Basic realm="rmq console", charset="UTF-8"`)
		}
	}
	c.render(w, r, no.code, "", s)
}

// render writes the template file as a response with the given status. File "" is the bare layout.
func (c *Console) render(
	w http.ResponseWriter,
	r *http.Request,
	code int,
	file string,
	s *shown,
) {
	who := readerOf(r)
	if a := s.Login; a != nil {
		who = a.reader(r)
		s.Token = c.token(a.login)
		_, s.Session = c.sessions.find(sessionID(r))
		for _, p := range pages {
			if p.nav == p.path && (!p.ofCluster || a.mayCluster("", acl.Get)) {
				s.Pages = append(s.Pages, p)
			}
		}
	}
	s.Now = time.Now().In(who.zone)
	s.Retry = code >= http.StatusInternalServerError && len(s.Input) == 0

	// Render into a buffer, so that a template that fails can still get an error status.
	var b bytes.Buffer
	t, err := templates[file].Clone()
	if err == nil {
		err = t.Funcs(who.functions()).Funcs(s.functions(who)).ExecuteTemplate(&b, "layout.html", s)
	}
	if err != nil {
		c.o.Logger.Error("a page of the console failed", "page", s.Title, "err", err)
		why := who.say("this page cannot be made: the log of this server says why")
		http.Error(w, why, http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write(b.Bytes()) // the browser may be gone
}

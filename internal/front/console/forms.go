package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"sync"
)

// action handles a form and returns a sentence that reports the change.
type action func(ctx context.Context, v *visit) (*text, error)

// The fields that every form has besides its own.
const (
	fieldAction    = "do"
	fieldToken     = "token"
	fieldOnce      = "once" // random, so that two forms with the same input differ
	fieldConfirmed = "sure"
)

// isScripted reports whether a form does not come from a page. A script means each request, and answers no question.
func isScripted(form url.Values) bool { return !form.Has(fieldOnce) }

// question is the error of an action that waits for a confirmation. It has changed nothing.
type question struct{ *text }

// confirm returns nil if the user has confirmed the action, and otherwise the question, which the action returns.
func (v *visit) confirm(ask *text) error {
	if v.form.Has(fieldConfirmed) || isScripted(v.form) {
		return nil
	}
	return question{ask}
}

// act runs the action of a form. After a success it redirects to the page, so that a reload sends no form. Otherwise
// it shows the page at once, with the input of the form.
func (c *Console) act(w http.ResponseWriter, r *http.Request, a *access, p *page) {
	name := r.PostForm.Get(fieldAction)
	if p.actions[name] == nil {
		c.refuse(w, r, a, &refusal{http.StatusBadRequest, say("this page has no such action")})
		return
	}

	n := c.submitted.once(r.PostForm, func() note { return c.run(r, a, p, name) })
	if n.Bad {
		c.showWith(w, r, a, p, n)
		return
	}
	path := p.path
	q := r.URL.Query()
	if name == "delete" {
		// The subject of the page is gone, so return to its list.
		path = p.nav
		q = url.Values{}
	}
	q.Set("note", c.notes.keep(n))
	http.Redirect(w, r, path+"?"+q.Encode(), http.StatusSeeOther)
}

func (c *Console) run(r *http.Request, a *access, p *page, name string) note {
	// Closing the window must not stop an action halfway.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), actionTime)
	defer cancel()
	before := a.login
	var done *text
	v, err := a.visit(r, r.PostForm)
	if err == nil {
		done, err = p.actions[name](ctx, v)
	}
	if q, ok := errors.AsType[question](err); ok {
		return note{Text: q.text, Bad: true, Asks: true}
	}
	if a.login != before {
		c.sessions.renew(sessionID(r), a.login)
	}

	n := note{Text: done}
	if err != nil {
		n = note{Text: err, Bad: true}
	}
	c.o.Logger.Info("audit",
		"console", p.path, "do", name, "user", cmp.Or(a.Name, "none"), "peer", r.RemoteAddr, "result", n.Text.Error())
	return n
}

// submitted remembers the results of the latest forms, so that a double click or a reload runs no action again.
type submitted struct {
	mu      sync.Mutex
	results map[formHash]func() note
	order   []formHash // oldest first
}

type formHash = [sha256.Size]byte

const maxSubmitted = 1000

// once calls run, unless the same form was sent before. It then waits for the result of that one.
func (s *submitted) once(form url.Values, run func() note) note {
	if isScripted(form) {
		return run()
	}
	key := sha256.Sum256([]byte(form.Encode()))
	s.mu.Lock()
	result := s.results[key]
	if result == nil {
		result = sync.OnceValue(run)
		s.results[key] = result
		s.order = append(s.order, key)
	}
	if len(s.order) > maxSubmitted {
		delete(s.results, s.order[0])
		s.order = s.order[1:]
	}
	s.mu.Unlock()
	return result()
}

// input is the content of a form that has not taken effect. The fields of one page have different names.
type input url.Values

// functions returns the functions with which templates put the input back. Passwords are never put back.
func (in input) functions() template.FuncMap {
	form := url.Values(in)
	return template.FuncMap{
		"once": rand.Text,
		// sent reports whether the input is of the form with this action.
		"sent": func(action string) bool { return form.Get(fieldAction) == action },
		"typed": func(field, otherwise string) string {
			if form.Has(field) {
				return form.Get(field)
			}
			return otherwise
		},
		"picked": func(field, value string, otherwise bool) bool {
			return slices.Contains(form[field], value) || otherwise && !form.Has(field)
		},
	}
}

// Repeatable reports whether there is input that a page may hold in hidden fields.
func (in input) Repeatable() bool { return len(in) > 0 && url.Values(in).Get("password") == "" }

// Repeated returns the fields that a confirmation, or a page that cannot show the form, sends again.
func (in input) Repeated() (fields [][2]string) {
	for name, values := range in {
		if name == fieldToken || name == fieldOnce {
			continue
		}
		for _, value := range values {
			fields = append(fields, [2]string{name, value})
		}
	}
	return fields
}

// note reports what an action has done, or why it has not.
type note struct {
	Text error // a *text if the action succeeded
	Bad  bool
	Asks bool // the text is a question
}

// notes stores notes until a page shows them. The address carries only an id: otherwise a link could make the console
// display any text.
type notes struct {
	mu    sync.Mutex
	texts map[string]note
}

// maxNotes bounds the notes that wait for their page. A client that does not follow the redirect never takes its note.
const maxNotes = 100

// keep stores a note and returns its id. If there are maxNotes already, it drops an arbitrary one.
func (n *notes) keep(what note) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id := range n.texts {
		if len(n.texts) < maxNotes {
			break
		}
		delete(n.texts, id)
	}
	id := rand.Text()
	n.texts[id] = what
	return id
}

// take removes and returns a note. An unknown id gives the zero note.
func (n *notes) take(id string) note {
	n.mu.Lock()
	defer n.mu.Unlock()
	defer delete(n.texts, id)
	return n.texts[id]
}

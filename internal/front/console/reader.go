package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // a container may have no time zones

	"rmq/client"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// language of a page, as HTML and HTTP name it.
type language string

const (
	english language = "en"
	chinese language = "zh-CN"
)

// reader is the language and time zone of the person who looks at a page.
type reader struct {
	lang   language
	zone   *time.Location
	advice string // a key of [texts], shown if a server denies the console a request; "": none
}

// Cookies that a browser keeps for a year. console.js sets the second, since no header carries a browser's time zone.
const (
	languageCookie = "rmq_language"
	zoneCookie     = "rmq_zone"
)

// readerOf takes language and time zone from the cookies. It falls back to the browser's preferred language among those
// of the console, and to the zone of this server.
func readerOf(r *http.Request) reader {
	who := reader{
		lang: preferred(r.Header.Get("Accept-Language")),
		zone: time.Local,
	}
	if c, err := r.Cookie(languageCookie); err == nil {
		lang := language(c.Value)
		if lang == english || lang == chinese {
			who.lang = lang
		}
	}
	c, err := r.Cookie(zoneCookie)
	if err == nil && c.Value != "" {
		if zone, err := time.LoadLocation(c.Value); err == nil {
			who.zone = zone
		}
	}
	return who
}

// preferred returns the language of the console that has the highest weight in an Accept-Language header.
func preferred(accepted string) language {
	best, weight := english, 0.0
	for part := range strings.SplitSeq(accepted, ",") {
		tag, q, weighted := strings.Cut(strings.TrimSpace(part), ";q=")
		w := 1.0
		if weighted {
			w, _ = strconv.ParseFloat(q, 64) // anything but a number gives 0
		}
		tag, _, _ = strings.Cut(strings.ToLower(tag), "-")
		found := map[string]language{"en": english, "zh": chinese}[tag]
		if found != "" && w > weight {
			best, weight = found, w
		}
	}
	return best
}

// text is a sentence with its values, not yet formatted for a reader's language and time zone. As an error it is
// English, for the log.
type text struct {
	format string // a key of [texts]
	args   []any
}

// say returns a text. Write format as one literal, however long: a test looks for each key of [texts] in the source.
func say(format string, args ...any) *text {
	return &text{format, args}
}

func (t *text) Error() string {
	forLog := reader{lang: english, zone: time.Local}
	return forLog.say(t.format, t.args...)
}

// Unwrap returns the errors among the values.
func (t *text) Unwrap() []error {
	var errs []error
	for _, arg := range t.args {
		if err, ok := arg.(error); ok {
			errs = append(errs, err)
		}
	}
	return errs
}

// say formats a key of [texts] in the reader's language. It also formats the numbers, times and errors among args for
// the reader.
func (r reader) say(format string, args ...any) string {
	if r.lang == chinese {
		format = cmp.Or(texts[format], format)
	}
	if len(args) == 0 {
		return format
	}

	args = slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case int:
			args[i] = count(arg)
		case int64:
			args[i] = count(arg)
		case time.Time:
			args[i] = r.stamp(arg)
		case error:
			args[i] = r.explain(arg)
		}
	}
	return fmt.Sprintf(format, args...)
}

// messageLink is a value of a text: the id of a message, which a note shows as a link.
type messageLink struct{ id, topic string }

func (l messageLink) String() string { return l.id }

// linked is [reader.explain] as HTML, with the links of a text.
func (r reader) linked(err error) template.HTML {
	html := template.HTMLEscapeString(r.explain(err))
	if t, ok := errors.AsType[*text](err); ok {
		for _, arg := range t.args {
			if l, ok := arg.(messageLink); ok {
				id := template.HTMLEscapeString(l.id)
				to := template.HTMLEscapeString("/messages?" + url.Values{"topic": {l.topic}, "id": {l.id}}.Encode())
				html = strings.Replace(html, id, `<a href="`+to+`">`+id+"</a>", 1)
			}
		}
	}
	return template.HTML(html) //nolint:gosec // escaped
}

// maxErrors limits the errors of one request that a page shows.
const maxErrors = 5

// explain describes an error to the reader. It quotes a server's answer unchanged, after words for the kind of trouble.
func (r reader) explain(err error) string {
	if t, ok := err.(*text); ok { //nolint:errorlint // what wraps one has more to say
		return r.say(t.format, t.args...)
	}

	if a, ok := err.(absent); ok { //nolint:errorlint // as above
		return r.explain(a.text)
	}

	// Explain the parts of an errors.Join one by one. Other errors with several causes have text of their own, which
	// would be lost.
	joined, ok := err.(interface{ Unwrap() []error })
	if ok && err.Error() == errors.Join(joined.Unwrap()...).Error() {
		var lines []string
		for i, err := range joined.Unwrap() {
			// A broker that is down causes one error for each of its groups.
			if i == maxErrors {
				lines = append(lines, r.say("and %s more errors", len(joined.Unwrap())-i))
				break
			}
			lines = append(lines, r.explain(err))
		}
		return strings.Join(lines, "\n")
	}

	for _, kind := range troubles {
		if !kind.is(err) {
			continue
		}
		said := r.say(kind.said, err.Error())
		if kind.denied && r.advice != "" {
			said += "\n" + r.say(r.advice)
		}
		return said
	}
	return err.Error()
}

// trouble is a kind of error from the cluster.
type trouble struct {
	said   string // a key of [texts] that takes the error's text
	is     func(error) bool
	denied bool // the console lacks the permission
}

// troubles are tried in order, so the specific ones come first.
var troubles = []trouble{
	{
		said: "No response in time: %s",
		is: func(err error) bool {
			return errors.Is(err, context.DeadlineExceeded)
		},
	},
	{
		said: "Not allowed: %s",
		is: func(err error) bool {
			return answered(err, protocol.ResponseNoPermission)
		},
		denied: true,
	},
	{
		said: "No broker takes the message: %s",
		is: func(err error) bool {
			return errors.As(err, new(*client.NotWritableError))
		},
	},
	{
		said: "Not found: %s",
		is: func(err error) bool {
			return errors.Is(err, client.ErrNotFound) ||
				errors.Is(err, client.ErrNoRoute) ||
				errors.Is(err, client.ErrNoBroker)
		},
	},
	{
		said: "Not online: %s",
		is: func(err error) bool {
			return errors.Is(err, client.ErrNotOnline)
		},
	},
	{
		said: "The server rejected the request: %s",
		is: func(err error) bool {
			return errors.As(err, new(*protocol.RemoteError))
		},
	},
	{
		said: "No connection: %s",
		is: func(err error) bool {
			return errors.As(err, new(*net.OpError))
		},
	},
}

// answered reports whether err is a server's response with the given code.
func answered(err error, code protocol.ResponseCode) bool {
	var no *protocol.RemoteError
	return errors.As(err, &no) && no.Code == code
}

const stampLayout = "2006-01-02 15:04:05"

// stamp formats a time as both languages write it.
func (r reader) stamp(t time.Time) string {
	return t.In(r.zone).Format(stampLayout)
}

// when formats milliseconds since 1970. It returns "–" if there is no time.
func (r reader) when(ms int64) string {
	if ms <= 0 {
		return "–"
	}
	return r.stamp(time.UnixMilli(ms))
}

// span formats a duration in one unit: 90 s, 5 min, 30 h, 3 d.
func (r reader) span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day && d%day == 0, d >= 10*day:
		return r.say("%s d", int64(d.Round(day)/day))
	case d >= 2*time.Hour && d%time.Hour == 0, d >= 10*time.Hour:
		return r.say("%s h", int64(d.Round(time.Hour)/time.Hour))
	case d >= 2*time.Minute:
		return r.say("%s min", int64(d.Round(time.Minute)/time.Minute))
	}
	return r.say("%s s", int64(max(d, 0)/time.Second))
}

// age formats the time since ms, which counts from 1970. It returns "–" if there is no time.
func (r reader) age(ms int64) string {
	if ms <= 0 {
		return "–"
	}
	return r.span(time.Since(time.UnixMilli(ms)))
}

// exact formats a time with its milliseconds.
func (r reader) exact(t time.Time) string {
	return t.In(r.zone).Format(stampLayout + ".000")
}

// zoneName names the zone at a moment, such as "Asia/Shanghai, UTC+08:00".
func (r reader) zoneName(t time.Time) string {
	offset := t.In(r.zone).Format("UTC-07:00")
	if name := r.zone.String(); name != "Local" && name != "UTC" {
		return name + ", " + offset
	}
	return offset
}

// parseTime parses the value of an input of type datetime-local in the reader's zone. "" gives the zero time.
func (r reader) parseTime(value string) (time.Time, error) {
	value = strings.TrimSpace(value)
	if value == "" {
		return time.Time{}, nil
	}
	// The first layout also accepts fractions of a second.
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		if t, err := time.ParseInLocation(layout, value, r.zone); err == nil {
			return t, nil
		}
	}
	return time.Time{}, say("%q is not a time: write one like 2026-01-31T23:59:59", value)
}

// functions returns the functions of the templates for this reader.
func (r reader) functions() template.FuncMap {
	zone := func() string {
		return r.zoneName(time.Now())
	}
	model := func(name string) string {
		if name == codec.LiteSelective {
			name = "lite topics"
		}
		return r.say(name)
	}
	lang := func() language {
		return r.lang
	}
	return template.FuncMap{
		"t":        r.say,
		"when":     r.when,
		"age":      r.age,
		"span":     r.span,
		"late":     isLate,
		"protocol": protocolName,
		"exact":    r.exact,
		"explain":  r.explain,
		"linked":   r.linked,
		"zone":     zone,
		"count":    count[int64],
		"countInt": count[int],
		"count32":  count[int32],
		"took":     took,
		"rate":     rate,
		"percent":  percent,
		"bytes":    byteText,
		"model":    model,
		"lang":     lang,
	}
}

// rememberLanguage stores the reader's choice of language in a cookie, for a year.
func rememberLanguage(w http.ResponseWriter, lang string) {
	const year = 365 * 24 * time.Hour
	http.SetCookie(w, &http.Cookie{
		Name:     languageCookie,
		Value:    lang,
		Path:     "/",
		MaxAge:   int(year.Seconds()),
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
	})
}

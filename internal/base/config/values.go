package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// The causes of a [ValueError] that callers branch on.
var (
	ErrUnknownKey = errors.New("unknown key")
	ErrNotLive    = errors.New("not to be changed at run time")
	ErrDenied     = errors.New("denied")
)

// Origin is the source of a value, in words for people.
type Origin string

// Default is the origin of values that were not set.
const Default Origin = "default"

// FromFile names a line of a file.
func FromFile(name string, line int) Origin { return Origin(name + ":" + strconv.Itoa(line)) }

// isFile reports whether o is one of [FromFile].
func (o Origin) isFile() bool {
	return o != Default &&
		!strings.HasPrefix(string(o), "flag --") &&
		!strings.HasPrefix(string(o), "environment ")
}

// FromEnv names an environment variable.
func FromEnv(name string) Origin { return Origin("environment " + name) }

// FromFlag names a flag.
func FromFlag(name string) Origin { return Origin("flag --" + name) }

// Setting is one value that was set.
type Setting struct {
	Key, Value string
	From       Origin
	Java       string // the value as releases up to 0.1 and Java read the same line; "" if that equals Value
}

// maxFileBytes is the longest configuration file. One with every key and a comment on each has a tenth of it.
const maxFileBytes = 1 << 20

// FileSettings reads the text of a property file; name appears in messages.
func FileSettings(name string, text []byte) ([]Setting, error) {
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("%s has %d bytes, a configuration file at most %d: is it another file?",
			name, len(text), maxFileBytes)
	}
	var settings []Setting
	err := eachLine(text, func(number int, line rawLine) error {
		value := line.withoutComment()
		if !isText(line.key + value) {
			return errNotUTF8
		}
		p, err := line.property(value)
		if err != nil {
			return err
		}
		s := Setting{Key: p.Key, Value: p.Value, From: FromFile(name, number)}

		// Also keep what Java makes of the line: Review.Absolute looks for files under that name.
		if p, err = line.property(Misread(line.value)); err == nil && p.Value != s.Value {
			s.Java, _ = clean(p.Value)
		}
		settings = append(settings, s)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return settings, nil
}

// TextSettings reads properties that came over the wire, in UTF-8.
func TextSettings(from Origin, text []byte) ([]Setting, error) {
	props, err := ParseProperties(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", from, err)
	}
	settings := make([]Setting, len(props))
	for i, p := range props {
		if !isText(p.Key + p.Value) {
			return nil, fmt.Errorf("read %s: line %d is not UTF-8", from, p.Line)
		}
		settings[i] = Setting{Key: p.Key, Value: p.Value, From: from}
	}
	return settings, nil
}

// EnvSettings are the settings in environment variables, named by keyOf; an empty one is ignored.
func EnvSettings(getenv func(name string) string, keyOf map[string]string) []Setting {
	var settings []Setting
	for _, name := range slices.Sorted(maps.Keys(keyOf)) {
		if value := getenv(name); value != "" {
			settings = append(settings, Setting{Key: keyOf[name], Value: value, From: FromEnv(name)})
		}
	}
	return settings
}

// ValueError describes one invalid value.
type ValueError struct {
	Key, Value string
	From       Origin
	Want       string // the limit, and what to do
	Err        error  // its kind, or nil
}

func (e *ValueError) Error() string {
	where := ""
	if e.From != "" && e.From != Default {
		where = string(e.From) + ": "
	}
	if errors.Is(e.Err, ErrUnknownKey) {
		return fmt.Sprintf("%s%s: %s", where, short(e.Key), e.Want)
	}
	value := cmp.Or(short(e.Value), "empty")
	return fmt.Sprintf("%s%s is %s: %s", where, e.Key, value, e.Want)
}

// short shortens text that would fill a screen, and escapes invisible characters.
func short(text string) string {
	const most = 200
	text = visible(text)
	if len(text) <= most {
		return text
	}
	return fmt.Sprintf("%s… (%d bytes)", strings.ToValidUTF8(text[:most], ""), len(text))
}

// Unwrap returns the kind.
func (e *ValueError) Unwrap() error { return e.Err }

// Notice is a warning about a setting that was taken all the same.
type Notice struct {
	Key, Text string
	From      Origin
}

func (n Notice) String() string {
	if n.From == "" || n.From == Default {
		return short(n.Key) + ": " + n.Text
	}
	return fmt.Sprintf("%s: %s: %s", n.From, short(n.Key), n.Text)
}

// Change is one value that an update changed. Use [Change.Shown] to display it.
type Change struct {
	Key, Old, New string
	Secret        bool
}

// Shown returns the change for display, with the values of a secret key hidden.
func (c Change) Shown() Change {
	if c.Secret {
		e := &key{secret: true}
		c.Old = e.show(c.Old)
		c.New = e.show(c.New)
	}
	return c
}

func (c Change) String() string {
	c = c.Shown()
	return fmt.Sprintf("%s: %q → %q", c.Key, c.Old, c.New)
}

// values implements [Values].
type values struct {
	keys   *table
	fields reflect.Value // the struct, addressable
	from   map[string]Origin
	java   map[string]string // Setting.Java of the keys that have one
	// strange is why a file cannot be the configuration of this program, nil if it may be.
	strange error
}

// pointer returns the address of the struct.
func (v *values) pointer() any { return v.fields.Addr().Interface() }

func (v *values) origin(key string) Origin {
	switch from, ok := v.from[key]; {
	case ok:
		return from
	case v.keys.byName[key] != nil:
		return Default
	}
	return ""
}

func (v *values) text(key string) (text string, ok bool) {
	e := v.keys.byName[key]
	if e == nil {
		return "", false
	}
	return e.show(e.text(v.field(e))), true
}

func (v *values) field(e *key) reflect.Value {
	return v.fields.FieldByIndex(e.index)
}

// load applies layers to v, which has the defaults.
func (v *values) load(strict bool, layers [][]Setting) ([]Notice, error) {
	v.from = map[string]Origin{}
	v.java = map[string]string{}
	r := &Review{}
	for _, layer := range layers {
		here := map[string]Setting{}
		before := r.unknown
		for _, s := range layer {
			v.keys.apply(v, r, s, here, strict)
		}
		if len(layer) > 0 && r.unknown-before == len(layer) {
			v.strange = fmt.Errorf("%s: %s: unknown key, and so are all others: "+
				"this is not a configuration file for this program, or it is written in another form than key=value",
				layer[0].From, short(layer[0].Key))
		}
	}
	return v.complete(r)
}

// maxUnknown limits the unknown keys that are reported by name. A file with more is probably the wrong file.
const maxUnknown = 50

// complete clamps numbers and runs [Spec.Complete] on v. It returns what r has collected.
func (v *values) complete(r *Review) ([]Notice, error) {
	if more := r.unknown - maxUnknown; more > 0 {
		r.lastUnknown.Text = fmt.Sprintf("unknown key, the last of %d more", more)
		r.notices = append(r.notices, r.lastUnknown)
	}
	for _, e := range v.keys.keys {
		if text := e.applyClamp(v.field(e)); text != "" {
			r.notices = append(r.notices, Notice{Key: e.name, Text: text, From: v.origin(e.name)})
		}
	}
	if v.keys.spec.Complete != nil {
		r.text = func(key string) string {
			text, ok := v.text(key)
			if !ok {
				panic("BUG: no key " + key)
			}
			return text
		}
		r.origin = v.origin
		r.java = v.java
		r.from = v.from
		v.keys.spec.Complete(v.pointer(), r)
	}
	for _, g := range r.guards {
		v.reviewGuard(r, g)
	}
	return r.notices, errors.Join(r.errs...)
}

// apply applies s. here has the earlier settings of its layer.
func (k *table) apply(v *values, r *Review, s Setting, here map[string]Setting, strict bool) {
	note := func(format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		r.notices = append(r.notices, Notice{Key: s.Key, Text: text, From: s.From})
	}

	// Find the key: the name may contain look-alikes of ASCII, or be an alias.
	name := s.Key
	if meant, _, ok := ascii(name); ok && k.known(meant) {
		name = meant
	}
	value, quoted := clean(s.Value)
	if quoted {
		note("the quotes round %s are dropped", short(k.byName[name].show(value)))
	}
	if a, ok := k.alias[name]; ok {
		did := ""
		if a.Convert != nil {
			value, did = a.Convert(value)
		}
		name = a.Key
		if did != "" {
			did = ", " + did
		}
		note("read as %s=%s%s", name, short(k.byName[name].show(value)), did)
	}
	if why, ok := k.inert[name]; ok {
		note("has no effect here: %s", why)
		return
	}

	e := k.byName[name]
	if e == nil {
		guards := func(key string) bool {
			return k.spec.Guards != nil && k.spec.Guards(key)
		}
		asks := k.spec.Guards != nil && AsksForGuard(name, value)
		// Beyond maxUnknown, keys are only counted, unless they guard something.
		r.unknown++
		if r.unknown > maxUnknown && !guards(name) && !asks {
			r.lastUnknown = Notice{Key: s.Key, From: s.From}
			return
		}
		text := ErrUnknownKey.Error()
		near := k.nearest(name)
		if near != "" {
			text += ", did you mean " + near + "?"
		}
		guard := unknownGuard{Setting: Setting{Key: s.Key, Value: value, From: s.From}}
		if guards(near) {
			guard.near = near
		}
		switch {
		case strict:
			r.errs = append(r.errs, &ValueError{s.Key, value, s.From, text, ErrUnknownKey})
		case asks, guards(name), guards(near):
			r.guards = append(r.guards, guard)
		default:
			note("%s", text)
		}
		return
	}

	if e.secret && value == hidden {
		// The value was written back as it was shown. The mask must not replace the secret.
		return
	}
	meant, instead := e.meant(v.field(e).Kind(), value)
	switch {
	case meant != value:
		note("read as %s: it has %s", short(e.show(meant)), instead)
		value = meant
	case instead != "":
		note("it has %s", instead)
	}

	// The last one counts, as in Java's Properties. The same key may appear under two names.
	if before, ok := here[name]; ok && before.Value != value {
		note("takes the place of %s=%s from %s", before.Key, short(e.show(before.Value)), before.From)
	}
	here[name] = Setting{Key: s.Key, Value: value, From: s.From}
	if err := e.set(v.field(e), value); err != nil {
		r.errs = append(r.errs, &ValueError{s.Key, e.show(value), s.From, err.Error(), nil})
		return
	}
	v.from[name] = s.From
	v.java[name] = s.Java
	if s.Java == "" {
		delete(v.java, name)
	}
}

// update applies settings to next, which has the fields of v.
func (v *values) update(next *values, settings []Setting) ([]Change, []Notice, error) {
	// next begins without origins, so that next.from lists exactly the keys that the settings touch.
	next.from = map[string]Origin{}
	next.java = maps.Clone(v.java)
	r := &Review{}
	here := map[string]Setting{}
	var denied []string
	if v.keys.spec.Denied != nil {
		denied = v.keys.spec.Denied(v.pointer())
	}
	for _, s := range settings {
		refuse := func(want string, kind error) {
			shown := v.keys.byName[s.Key].show(s.Value)
			r.errs = append(r.errs, &ValueError{s.Key, shown, s.From, want, kind})
		}
		// An alias must not get round the denial of its key.
		if slices.Contains(denied, s.Key) || slices.Contains(denied, v.keys.alias[s.Key].Key) {
			refuse("this key must not be changed at run time", ErrDenied)
			continue
		}
		v.keys.apply(next, r, s, here, true)
	}

	var changes []Change
	for _, e := range v.keys.keys {
		old := e.text(v.field(e))
		now := e.text(next.field(e))
		from, set := next.from[e.name]
		switch {
		case !set:
		case old == now:
			delete(next.from, e.name) // it keeps its old origin
		case !e.live:
			fix := "write it into the file and start again, it stays " + cmp.Or(e.show(old), "empty") + " until then"
			r.errs = append(r.errs, &ValueError{e.name, e.show(now), from, fix, ErrNotLive})
		default:
			changes = append(changes, Change{e.name, old, now, e.secret})
		}
	}
	for name, from := range v.from {
		if _, ok := next.from[name]; !ok {
			next.from[name] = from
		}
	}

	applied := len(r.notices)
	notices, err := next.complete(r)
	// Notices about other keys were given when those were loaded, and are not repeated.
	reviewed := slices.DeleteFunc(notices[applied:], func(n Notice) bool {
		_, ok := here[n.Key]
		return !ok
	})
	notices = append(notices[:applied:applied], reviewed...)
	return changes, notices, err
}

// reload gives now, which has the fields of v, the live keys of next.
func (v *values) reload(now, next *values) (changes, waiting []Change, err error) {
	now.from = maps.Clone(v.from)
	now.java = next.java
	for _, e := range v.keys.keys {
		c := Change{
			Key:    e.name,
			Old:    e.text(v.field(e)),
			New:    e.text(next.field(e)),
			Secret: e.secret,
		}
		switch {
		case c.Old == c.New:
		case !e.live:
			waiting = append(waiting, c)
			continue
		default:
			now.field(e).Set(next.field(e))
			changes = append(changes, c)
		}
		// The origin may have changed even if the value has not. A key that waits keeps both.
		if from, ok := next.from[e.name]; ok {
			now.from[e.name] = from
		} else {
			delete(now.from, e.name)
		}
	}
	_, err = now.complete(&Review{}) // the notices were given when next was loaded
	return changes, waiting, err
}

func (v *values) appendAll(dst []byte, importantOnly, origins, forPeople bool) []byte {
	for _, e := range v.keys.keys {
		if !importantOnly || e.important {
			dst = v.append(dst, e, origins, forPeople)
		}
	}
	return dst
}

// LiveMark is the comment above the origin of a key that may be changed at run time, in the text for programs.
const LiveMark = "live"

func (v *values) append(dst []byte, e *key, origin, forPeople bool) []byte {
	if origin && e.live && !forPeople {
		dst = append(dst, "# "+LiveMark+"\n"...)
	}
	if origin {
		dst = append(dst, "# "...)
		dst = appendEscaped(dst, string(v.origin(e.name)), "", forPeople)
		dst = append(dst, '\n')
	}
	return appendProperty(dst, e.name, e.show(e.text(v.field(e))), forPeople)
}

// Review collects the errors and notices of [Spec.Complete].
type Review struct {
	text    func(key string) string
	origin  func(key string) Origin
	java    map[string]string
	from    map[string]Origin
	notices []Notice
	errs    []error

	unknown     int // keys so far
	lastUnknown Notice
	guards      []unknownGuard
}

// Set reports whether key has a value other than by default.
func (r *Review) Set(key string) bool { return r.origin(key) != Default }

// Unset forgets the origin of key, because its value is no longer the one that was given.
func (r *Review) Unset(key string) { delete(r.from, key) }

// Refuse complains about the value of key; want names the limit and what to do.
func (r *Review) Refuse(key, want string) {
	r.errs = append(r.errs, &ValueError{
		Key:   key,
		Value: r.text(key),
		From:  r.origin(key),
		Want:  want,
	})
}

// Fail adds a complaint that names its key itself. nil is ignored.
func (r *Review) Fail(err error) {
	if err != nil {
		r.errs = append(r.errs, err)
	}
}

// Absolute makes the path of key absolute, so that it can be found again from another directory, and notes the
// result.
func (r *Review) Absolute(key string, path *string) {
	defer func() {
		*path = filepath.ToSlash(*path) // its users take it apart with package path
	}()
	if strings.Contains(*path, "${") {
		r.Refuse(key, "variables are not replaced here: write the path out")
		return
	}
	if *path == "~" || strings.HasPrefix(*path, "~/") {
		r.tilde(key, path)
		return
	}
	abs, err := filepath.Abs(*path)
	if *path == "" || err != nil {
		return
	}

	// An earlier release may have misread the path. Files that it made under that name stay in use.
	if java := r.java[key]; java != "" {
		if java, err = filepath.Abs(java); err == nil && exists(java) && !exists(abs) {
			r.Note(key, fmt.Sprintf("%s is used, as earlier releases read this line: stop the program and move that to %s",
				visible(java), abs))
			*path = java
			return
		}
	}
	if !filepath.IsAbs(*path) {
		r.Note(key, fmt.Sprintf("%s is relative to the directory in which the program starts: %s is used",
			*path, abs))
		*path = abs
	}
}

// tilde replaces ~ at the start of the path by the home directory, as a shell does. Apache's broker reads ~ as a
// directory of that name below its working directory. If that exists, it has the files of a broker that is taken over.
func (r *Review) tilde(key string, path *string) {
	home := UserHome()
	if home == "" {
		r.Refuse(key, "there is no home directory: write the path out")
		return
	}
	below := strings.TrimPrefix(*path, "~")
	atHome := filepath.Join(home, below)
	here, err := filepath.Abs(*path)
	if err != nil || !r.origin(key).isFile() { // Apache has no such flags
		*path = atHome
		return
	}

	// The top directory decides for all paths below it, also those that are not there yet.
	top, _, _ := strings.Cut(strings.TrimLeft(below, "/"), "/")
	isHere := exists(filepath.Join("~", top))
	isHome := exists(filepath.Join(home, top))
	switch {
	case isHere && isHome:
		r.Refuse(key, fmt.Sprintf("it may be %s, where Apache's broker looks, or %s: write out which it is",
			here, atHome))
	case isHere:
		r.Note(key, fmt.Sprintf("%s is used, as by Apache's broker: write the path out", here))
		*path = here
	case isHome:
		*path = atHome
	default:
		r.Note(key, fmt.Sprintf("~ is the home directory: %s begins empty; Apache's broker would use %s",
			atHome, here))
		*path = atHome
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Note adds a notice about key.
func (r *Review) Note(key, text string) {
	r.notices = append(r.notices, Notice{key, text, r.origin(key)})
}

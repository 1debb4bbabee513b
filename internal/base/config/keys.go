package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Size is a number of bytes. It reads 1048576, 1024K and 1M alike (K, M, G and T are powers of 1024)
// and prints the plain number.
type Size int64

// Alias is another name under which a key is read.
type Alias struct {
	Name, Key string
	// Convert turns a value of Name into one of Key, and describes what it did, if anything.
	// nil: the value stays the same.
	Convert func(value string) (converted, did string)
	// Conversion describes Convert, for the help.
	Conversion string
}

// Inert are keys that are known and accepted, and why they change nothing here.
type Inert struct {
	Why  string
	Keys []string
}

// spec is a [Spec] whose functions take the pointer to the struct as any.
type spec struct {
	Aliases    []Alias
	Inert      []Inert
	Complete   func(v any, r *Review)
	Guards     func(key string) bool
	Protection func(v any) Protection
	Denied     func(v any) []string
	Choices    map[string][]string
	Rules      map[string]Rule
}

// table implements [Keys].
type table struct {
	spec   spec
	keys   []*key // in the order of the fields
	byName map[string]*key
	alias  map[string]Alias
	inert  map[string]string // to the reason
}

// key is the parsed tag of one field.
type key struct {
	name      string
	index     []int         // of the field, for reflect.Value.FieldByIndex
	unit      time.Duration // of a time.Duration
	min, max  int64         // in the unit, 0 and 0: any number from 0 on
	clamp     *Range        // in the unit; nil: none
	oneOf     []string
	important bool // printed by -m
	live      bool // may be changed at run time
	secret    bool // its value is not shown
	url       bool // a user and password in its value are not shown
}

var (
	durationType = reflect.TypeFor[time.Duration]()
	sizeType     = reflect.TypeFor[Size]()
	units        = map[string]time.Duration{"ms": time.Millisecond, "s": time.Second, "h": time.Hour}
)

func newTable(of reflect.Type, spec spec) *table {
	k := &table{
		spec:   spec,
		byName: map[string]*key{},
		alias:  map[string]Alias{},
		inert:  map[string]string{},
	}
	for _, f := range reflect.VisibleFields(of) {
		tag, ok := f.Tag.Lookup("prop")
		if !ok {
			continue
		}
		entry, err := parseTag(f, tag)
		if err != nil || k.known(entry.name) {
			panic(fmt.Sprintf("BUG: field %s: bad or repeated tag %q: %v", f.Name, tag, err))
		}
		entry.oneOf = append(entry.oneOf, spec.Choices[entry.name]...)
		k.keys = append(k.keys, entry)
		k.byName[entry.name] = entry
	}

	// Keys, aliases and inert keys share one set of names. The keys come first, because each alias must name one.
	for _, a := range spec.Aliases {
		if k.known(a.Name) || k.byName[a.Key] == nil {
			panic("BUG: alias " + a.Name + " is taken or leads nowhere")
		}
		k.alias[a.Name] = a
	}
	for _, group := range spec.Inert {
		for _, name := range group.Keys {
			if k.known(name) {
				panic("BUG: " + name + " is listed twice")
			}
			k.inert[name] = group.Why
		}
	}
	return k
}

func (k *table) names() []string {
	names := make([]string, len(k.keys))
	for i, e := range k.keys {
		names[i] = e.name
	}
	return names
}

func (k *table) known(name string) bool {
	_, isAlias := k.alias[name]
	_, isInert := k.inert[name]
	return k.byName[name] != nil || isAlias || isInert
}

// FlagName is the long flag of a key: listenPort becomes listen-port, brokerIP1 broker-ip1.
func FlagName(key string) string {
	var b strings.Builder
	rs := []rune(key)
	for i, r := range rs {
		// A word begins at a capital that follows no capital, or at the last capital before a small letter.
		startsWord := unicode.IsUpper(r) && i > 0 &&
			(!unicode.IsUpper(rs[i-1]) || i+1 < len(rs) && unicode.IsLower(rs[i+1]))
		if startsWord {
			b.WriteByte('-')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// parseTag reads the prop tag of field f. [KeysOf] describes the syntax.
func parseTag(f reflect.StructField, tag string) (*key, error) {
	parts := strings.Split(tag, ",")
	e := &key{name: parts[0], index: f.Index}
	for _, part := range parts[1:] {
		name, value, _ := strings.Cut(part, "=")
		var err error
		switch name {
		case "important":
			e.important = true
		case "live":
			e.live = true
		case "secret":
			e.secret = true
		case "url":
			e.url = true
		case "oneof":
			e.oneOf = strings.Split(value, "|")
		case "unit":
			e.unit = units[value]
		case "min":
			e.min, err = ParseSize(value)
		case "max":
			e.max, err = ParseSize(value)
		case "clamp":
			e.clamp = &Range{}
			_, err = fmt.Sscanf(value, "%d..%d", &e.clamp.Min, &e.clamp.Max)
		default:
			err = errors.New("unknown option " + part)
		}
		if err != nil {
			return e, err
		}
	}

	// key.set and key.text handle only these kinds, and take for granted that the options fit the kind.
	number := false
	isDuration := f.Type == durationType
	switch f.Type.Kind() {
	case reflect.Int, reflect.Int64:
		number = true
	case reflect.String, reflect.Bool:
	case reflect.Slice:
		if f.Type.Elem().Kind() != reflect.String {
			return e, errors.New("no list of strings")
		}
	default:
		return e, errors.New("a type that cannot be read")
	}
	switch {
	case e.name == "" || !f.IsExported():
		return e, errors.New("no name, or not exported")
	case isDuration != (e.unit != 0):
		return e, errors.New("durations need a unit, others cannot have one")
	case len(e.oneOf) > 0 && f.Type.Kind() != reflect.String:
		return e, errors.New("oneof is for strings")
	case !number && (e.min != 0 || e.max != 0 || e.clamp != nil):
		return e, errors.New("limits are for numbers")
	}
	return e, nil
}

// set puts text into field. The error describes a valid value.
func (e *key) set(field reflect.Value, text string) error {
	switch field.Kind() {
	case reflect.String:
		if len(e.oneOf) > 0 && !slices.Contains(e.oneOf, text) {
			return fmt.Errorf("use %s, in this spelling", strings.Join(e.oneOf, " or "))
		}
		field.SetString(text)
	case reflect.Bool:
		switch strings.ToLower(text) {
		case "true", "false":
			field.SetBool(len(text) == len("true"))
		default:
			return errors.New("use true or false")
		}
	case reflect.Slice:
		list, err := splitList(text)
		if err != nil {
			return err
		}
		field.Set(reflect.ValueOf(list).Convert(field.Type()))
	default:
		return e.setNumber(field, text)
	}
	return nil
}

func (e *key) setNumber(field reflect.Value, text string) error {
	var n int64
	var err error
	if field.Type() == sizeType {
		n, err = ParseSize(text)
	} else {
		n, err = strconv.ParseInt(text, 10, 64)
	}

	scaled := n
	if e.unit != 0 {
		scaled = n * int64(e.unit)
	}
	high := e.highest()
	overflow := e.unit != 0 && scaled/int64(e.unit) != n
	if err != nil || n < e.min || n > high || overflow || field.OverflowInt(scaled) {
		return errors.New(e.numberWanted(field.Type(), high))
	}
	field.SetInt(scaled)
	return nil
}

// highest returns the upper limit of a number. A tag without max has none.
func (e *key) highest() int64 {
	if e.max == 0 && e.min <= 0 || e.max < e.min {
		return Unlimited
	}
	return e.max
}

// applyClamp moves the number in field into e.clamp. It returns the text of a notice, or "" if nothing has changed.
func (e *key) applyClamp(field reflect.Value) string {
	if e.clamp == nil {
		return ""
	}
	unit := int64(max(e.unit, 1))
	given := field.Int() / unit
	clamped := min(max(given, e.clamp.Min), e.clamp.Max)
	if clamped == given {
		return ""
	}
	field.SetInt(clamped * unit)
	return fmt.Sprintf("%d counts as %d, the range is %d to %d", given, clamped, e.clamp.Min, e.clamp.Max)
}

// numberWanted describes the valid values of a number, for an error.
func (e *key) numberWanted(t reflect.Type, high int64) string {
	what := "a whole number"
	if t == sizeType {
		what = "a number of bytes, or one with K, M or G,"
	}
	for name, unit := range units {
		if unit == e.unit {
			what = "a whole number of " + name
		}
	}
	if high == Unlimited {
		return fmt.Sprintf("use %s from %d on", what, e.min)
	}
	return fmt.Sprintf("use %s from %d to %d", what, e.min, high)
}

// text formats a value so that set reads it back.
func (e *key) text(field reflect.Value) string {
	switch field.Kind() {
	case reflect.String:
		return field.String()
	case reflect.Bool:
		return strconv.FormatBool(field.Bool())
	case reflect.Slice:
		var list []string
		for i := range field.Len() {
			list = append(list, field.Index(i).String())
		}
		return strings.Join(list, ";")
	}
	return strconv.FormatInt(field.Int()/int64(max(e.unit, 1)), 10)
}

// hidden replaces the value of a secret key.
const hidden = "******"

// show returns text, a value of the key, as it may be displayed. e may be nil.
func (e *key) show(text string) string {
	if e != nil && e.secret && text != "" {
		return hidden
	}
	if at := strings.LastIndexByte(text, '@'); e != nil && e.url && at >= 0 {
		return hidden + text[at:]
	}
	return text
}

// splitList reads "a; b;" as a and b. Each may have quotes of its own.
func splitList(text string) ([]string, error) {
	var list []string
	for part := range strings.SplitSeq(text, ";") {
		part, _ = clean(part)
		if strings.ContainsAny(part, `"'`) {
			return nil, errors.New("leave the quotes out")
		}
		if part != "" {
			list = append(list, part)
		}
	}
	return list, nil
}

// Clean returns value without the blanks and quotes round it.
func Clean(value string) string {
	value, _ = clean(value)
	return value
}

// clean removes the blanks round a value, and quotes of any kind that enclose the whole of it. It reports whether
// there were quotes.
func clean(value string) (cleaned string, quoted bool) {
	value = strings.TrimFunc(strings.ToValidUTF8(value, "\uFFFD"), isBlank)
	for {
		first, before := utf8.DecodeRuneInString(value)
		last, after := utf8.DecodeLastRuneInString(value)
		if len(value) < before+after || quoteOf(first) == 0 || quoteOf(first) != quoteOf(last) {
			return value, quoted
		}
		inner := value[before : len(value)-after]
		if strings.ContainsFunc(inner, func(r rune) bool { return quoteOf(r) == quoteOf(first) }) {
			return value, quoted
		}
		value = strings.TrimFunc(inner, isBlank)
		quoted = true
	}
}

// quoteOf returns the ASCII quote for any kind of quote, 0 for other characters.
func quoteOf(r rune) rune {
	if r = typed(r); r == '"' || r == '\'' {
		return r
	}
	return 0
}

// nearest returns the known name that differs least from name, or "" if none is close.
func (k *table) nearest(name string) string {
	var known []string
	for _, e := range k.keys {
		known = append(known, e.name)
	}
	for _, a := range k.spec.Aliases {
		known = append(known, a.Name)
	}
	for _, group := range k.spec.Inert {
		known = append(known, group.Keys...)
	}
	best := Nearest(name, known)
	if a, ok := k.alias[best]; ok {
		return a.Key
	}
	return best
}

// Nearest returns the known name that differs from name in the fewest letters, ignoring case, or "" if none is close.
func Nearest(name string, known []string) string {
	best := ""
	fewest := max(2, len(name)/3) + 1
	for _, candidate := range known {
		if d := distance(strings.ToLower(name), strings.ToLower(candidate)); d < fewest {
			best = candidate
			fewest = d
		}
	}
	return best
}

// distance counts the letters to insert, remove or replace to get from a to b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			d := diagonal
			if a[i] != b[j] {
				d = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal = row[j+1]
			row[j+1] = d
		}
	}
	return row[len(b)]
}

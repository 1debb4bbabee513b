package config

import "reflect"

// The generic types only add the type of the struct to table and values. The compiler builds all their methods again in each
// package that can reach them.

// Spec describes what the tags of T's fields cannot express.
type Spec[T any] struct {
	Aliases []Alias
	Inert   []Inert
	// Complete fills in what depends on other values and reviews the whole. It is called for every
	// new set of values, with fields that it filled before in an update. It may be nil.
	Complete func(v *T, r *Review)
	// Guards selects the keys that protect something. An unknown key is an error if Guards selects it, or selects the
	// known key that is most like it, unless ignoring it is harmless.
	Guards func(key string) bool
	// Protection returns that of a configuration. An unknown key that asks for no more is harmless. It may be nil.
	Protection func(v *T) Protection
	// Denied lists keys that must not be changed at run time, regardless of their tag.
	Denied func(v *T) []string
	// Choices replaces the tag oneof for keys whose values another package defines.
	Choices map[string][]string
	// Rules documents the checks of Complete, by key. It enforces nothing.
	Rules map[string]Rule
}

// Keys is the table of the keys of T. It does not change and may be shared.
type Keys[T any] struct{ table *table }

// KeysOf makes the table for a struct whose fields have tags such as
//
//	ListenPort int           `prop:"listenPort,important,min=1,max=65535"`
//	Reserved   time.Duration `prop:"fileReservedTime,unit=h,live"`
//	Role       string        `prop:"brokerRole,oneof=MASTER|SLAVE"`
//
// Fields without the tag are not settings. Types are string, bool, int, int64, [Size],
// time.Duration (whose unit is ms, s or h) and []string (separated by ;). A number ranges from min to
// max: without both it is 0 or more; without max there is no upper limit. important keys are printed
// by -m, live ones may be changed at run time, the values of secret ones appear in no output and no message,
// nor does the user of a url.
// With clamp=10..95, a valid number outside these limits counts as the nearer one, with a notice.
// It panics if the tags or spec contradict themselves.
func KeysOf[T any](s Spec[T]) *Keys[T] {
	plain := spec{Aliases: s.Aliases, Inert: s.Inert, Guards: s.Guards, Choices: s.Choices, Rules: s.Rules}
	if s.Complete != nil {
		plain.Complete = func(v any, r *Review) { s.Complete(v.(*T), r) }
	}
	if s.Protection != nil {
		plain.Protection = func(v any) Protection { return s.Protection(v.(*T)) }
	}
	if s.Denied != nil {
		plain.Denied = func(v any) []string { return s.Denied(v.(*T)) }
	}
	return &Keys[T]{newTable(reflect.TypeFor[T](), plain)}
}

// Names lists the keys in the order of the fields.
func (k *Keys[T]) Names() []string { return k.table.names() }

// Known lists all keys: those with an effect in the order of the fields, then other names of them, then
// the inert ones.
func (k *Keys[T]) Known(defaults T) []Known { return k.table.document(reflect.ValueOf(defaults)) }

// Load puts layers over defaults, later ones over earlier ones. In a layer the last of two settings of one key counts.
// With strict every unknown key is an error; without, only those that [Spec.Guards] selects. The error joins a
// [*ValueError] for everything that is wrong; then there are no Values.
func (k *Keys[T]) Load(defaults T, strict bool, layers ...[]Setting) (*Values[T], []Notice, error) {
	v := newValues(k.table, &defaults)
	notices, err := v.plain.load(strict, layers)
	if err != nil {
		return nil, notices, err
	}
	return v, notices, nil
}

// Values are the values of all keys of T, each with its origin. They do not change, so that any
// number of goroutines may read them; [Values.Update] makes new ones.
type Values[T any] struct {
	v     T
	plain values
}

// newValues returns values with a copy of fields.
func newValues[T any](keys *table, fields *T) *Values[T] {
	v := &Values[T]{v: *fields}
	v.plain = values{keys: keys, fields: reflect.ValueOf(&v.v).Elem()}
	return v
}

// Understood returns an error if a layer had settings and none of their keys is known: the values are then defaults.
func (v *Values[T]) Understood() error { return v.plain.strange }

// Get is the struct. It must not be changed.
func (v *Values[T]) Get() *T { return &v.v }

// Origin returns the source of the value of key, "" for an unknown key.
func (v *Values[T]) Origin(key string) Origin { return v.plain.origin(key) }

// Text returns the value of key as it is written in a file. The value of a secret key is hidden.
func (v *Values[T]) Text(key string) (text string, ok bool) { return v.plain.text(key) }

// Update makes new values with some keys changed, as one step: if anything is wrong, nothing is
// changed and the error joins a [*ValueError] for each complaint. Keys that are not live can only be
// given the value that they have. Update returns the changes for an audit log, and for [Rewrite].
func (v *Values[T]) Update(settings []Setting) (*Values[T], []Change, []Notice, error) {
	next := newValues(v.plain.keys, &v.v)
	changes, notices, err := v.plain.update(&next.plain, settings)
	if err != nil {
		return nil, nil, notices, err
	}
	return next, changes, notices, nil
}

// Reload takes the live keys of next, which was loaded again from the sources of v. Other keys that differ in next
// wait for the next start.
func (v *Values[T]) Reload(next *Values[T]) (now *Values[T], changes, waiting []Change, err error) {
	now = newValues(v.plain.keys, &v.v)
	if changes, waiting, err = v.plain.reload(&now.plain, &next.plain); err != nil {
		now = nil
	}
	return now, changes, waiting, err
}

// Append prints all keys, or the important ones, as a property file in UTF-8, the origin of each in a comment
// above it.
func (v *Values[T]) Append(dst []byte, importantOnly bool) []byte {
	return v.plain.appendAll(dst, importantOnly, true, true)
}

// AppendText prints all keys as a property file that Java reads, with their origins if wanted.
func (v *Values[T]) AppendText(dst []byte, origins bool) []byte {
	return v.plain.appendAll(dst, false, origins, false)
}

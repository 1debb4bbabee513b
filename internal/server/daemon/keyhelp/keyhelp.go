package keyhelp

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

// Sentences that introduce the parts of a [Reference].
const (
	AboutSizes   = "Sizes take the suffixes `K`, `M`, `G` and `T`, which are powers of 1024."
	AboutIgnored = "These keys of Apache are accepted with a warning, and have no effect."
)

// text has the words for one key. Backquotes mark literals.
type text struct {
	key      string
	unit     string // of a number, unless the parser has it
	syntax   string // of a string or list without a fixed set of values
	computed string // the default, if it depends on the host or on another key
	meaning  string
}

// group has the words for one [Section].
type group struct {
	title string
	texts []text
}

// Reference describes all keys that a server accepts. Backquotes in its strings mark literals.
type Reference struct {
	Sections []Section
	Ignored  []config.Inert
	// Gaps reports the keys whose description is incomplete, and descriptions without a key. Tests require nil.
	Gaps error
}

// Section has the keys of one subject.
type Section struct {
	Title string
	Keys  []Key
}

// Key describes one key.
type Key struct {
	Name     string
	Meaning  string
	Default  string
	Unit     string // "" unless it is a number
	Values   string
	Live     bool // may be changed at run time
	Computed bool // Default is a rule, not a value
}

// Broker describes the keys of broker.KnownKeys.
func Broker(known []config.Known) Reference {
	return join(known,
		identityKeys, addressKeys, topicKeys,
		fileKeys, flushKeys, retentionKeys, tierKeys,
		masterSlaveKeys, raftKeys,
		sendKeys, delayKeys, transactionKeys, readKeys, consumerKeys,
		queueKeys, connectionKeys,
		accessKeys, serverTLSKeys, clientTLSKeys,
		processKeys, logKeys, httpKeys, metricKeys,
		unsupportedKeys)
}

// NameServer describes the keys of namesrv.KnownKeys.
func NameServer(known []config.Known) Reference {
	return join(known,
		namesrvKeys, routeKeys, connectionKeys,
		accessKeys, serverTLSKeys, consoleTLSKeys,
		processKeys, logKeys, httpKeys,
		namesrvUnsupportedKeys)
}

// join combines the parser's facts with the words in groups, in the order of the groups.
func join(known []config.Known, groups ...group) Reference {
	var r Reference
	undescribed := map[string]config.Known{}
	aliases := map[string][]config.Known{}
	for _, k := range known {
		switch {
		case k.Inert != "":
			r.ignore(k)
		case k.Alias != "":
			aliases[k.Alias] = append(aliases[k.Alias], k)
		default:
			undescribed[k.Name] = k
		}
	}

	var gaps []error
	for _, g := range groups {
		section := Section{Title: g.title}
		for _, t := range g.texts {
			k, ok := undescribed[t.key]
			if !ok {
				gaps = append(gaps, fmt.Errorf("%s is not a key, or is described twice", t.key))
				continue
			}
			delete(undescribed, t.key)
			gaps = append(gaps, t.check(k))
			section.Keys = append(section.Keys, t.describe(k, aliases[t.key]))
		}
		r.Sections = append(r.Sections, section)
	}
	for name := range undescribed {
		gaps = append(gaps, fmt.Errorf("%s has no meaning", name))
	}
	r.Gaps = errors.Join(gaps...)
	return r
}

// ignore adds k to the keys that have no effect for the same reason.
func (r *Reference) ignore(k config.Known) {
	i := slices.IndexFunc(r.Ignored, func(g config.Inert) bool { return g.Why == k.Inert })
	if i < 0 {
		i = len(r.Ignored)
		r.Ignored = append(r.Ignored, config.Inert{Why: k.Inert})
	}
	r.Ignored[i].Keys = append(r.Ignored[i].Keys, k.Name)
}

// check returns an error if t leaves out something that the parser cannot supply, or competes with the parser.
func (t text) check(k config.Known) error {
	freeText := k.Range == nil && k.Values == nil
	switch {
	case t.meaning == "":
		return fmt.Errorf("%s has no meaning", t.key)
	case k.Range != nil && t.unit == "" && k.Unit == "":
		return fmt.Errorf("%s has no unit", t.key)
	case t.unit != "" && !strings.HasPrefix(t.unit, k.Unit):
		return fmt.Errorf("%s is read in %s, not in %s", t.key, k.Unit, t.unit)
	case freeText && t.syntax == "":
		return fmt.Errorf("%s has no syntax", t.key)
	case !freeText && t.syntax != "":
		return fmt.Errorf("%s gets its values from the parser: remove its syntax", t.key)
	}
	return nil
}

func (t text) describe(k config.Known, aliases []config.Known) Key {
	key := Key{
		Name:     k.Name,
		Meaning:  t.meaning,
		Default:  cmp.Or(t.computed, defaultOf(k)),
		Unit:     cmp.Or(t.unit, k.Unit),
		Values:   cmp.Or(t.syntax, valuesOf(k)),
		Live:     k.Live,
		Computed: t.computed != "",
	}
	if k.Rejected != "" {
		key.Meaning += fmt.Sprintf(" `%s` is rejected: %s.", k.Rejected, k.Why)
	}
	for _, a := range aliases {
		key.Meaning += " Alias: " + literal(a.Name)
		if a.Conversion != "" {
			key.Meaning += " (" + a.Conversion + ")"
		}
		key.Meaning += "."
	}
	return key
}

func defaultOf(k config.Known) string {
	if n, err := strconv.ParseInt(k.Default, 10, 64); err == nil && k.Range != nil {
		return literal(number(n, k.Unit))
	}
	return literal(k.Default)
}

// valuesOf describes the range or the choices of k.
func valuesOf(k config.Known) string {
	if k.Range == nil {
		var choices []string
		for _, value := range k.Values {
			if k.Rejected == "" || value != k.Rejected {
				choices = append(choices, literal(value))
			}
		}
		return strings.Join(choices, ", ")
	}

	values := span(*k.Range, k.Unit)
	if k.MinNonZero != 0 {
		values = "0, or " + span(config.Range{Min: k.MinNonZero, Max: k.Range.Max}, k.Unit)
	}
	if k.MultipleOf != 0 {
		values += ", a multiple of " + number(k.MultipleOf, k.Unit)
	}
	if k.Clamp != nil {
		values += ", clamped to " + span(*k.Clamp, k.Unit)
	}
	return values
}

func span(r config.Range, unit string) string {
	if r.Max == config.Unlimited {
		return number(r.Min, unit) + " or more"
	}
	return number(r.Min, unit) + " to " + number(r.Max, unit)
}

// number formats n so that the parser reads it back. A size gets the largest suffix that divides it.
func number(n int64, unit string) string {
	suffix := ""
	for _, larger := range []string{"K", "M", "G", "T"} {
		if unit != config.UnitBytes || n == 0 || n%1024 != 0 {
			break
		}
		n /= 1024
		suffix = larger
	}
	return strconv.FormatInt(n, 10) + suffix
}

func literal(value string) string {
	if value == "" {
		return "empty"
	}
	return "`" + value + "`"
}

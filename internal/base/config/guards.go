package config

import (
	"regexp"
	"slices"
	"strings"
)

// guardWord matches a word of a key that is about access control or TLS, and not the same letters inside another word.
var guardWord = regexp.MustCompile(`(^|[._-])(?i:tls|ssl|acl|auth|sasl)|Tls|TLS|Ssl|SSL|Acl|ACL|Auth|Sasl|SASL`)

// noDemand matches the keys with such a word that turn a protection off, or demand nothing of clients.
var noDemand = regexp.MustCompile(`(?i)^(disable|skip|ignore)(d|_|\.|-)?(tls|ssl|acl|auth)|(tls|ssl|acl|auth)[._-]?disable|testmode|rpchook|migrate`)

// AsksForGuard reports whether a setting reads as a demand for access control or TLS, in the spelling of any product.
func AsksForGuard(key, value string) bool {
	switch strings.ToLower(value) {
	case "true", "yes", "on", "1", "enabled", "enforcing", "require", "required":
		return guardWord.MatchString(key) && !noDemand.MatchString(key)
	case "tls", "ssl", "sasl_ssl", "sasl_plaintext":
		return true
	}
	return false
}

// GuardKeys tells an operator which keys have the effect.
const GuardKeys = "users are required with authenticationEnabled=true and authorizationEnabled=true, TLS with tls.server.mode=enforcing"

// Protection is what a server demands of its clients.
type Protection struct {
	TLS, Certificate, Authentication, Authorization bool
}

// Meets reports whether p gives all that a setting asks for, so that ignoring the setting opens nothing.
func (p Protection) Meets(key, value string) bool {
	has := func(words ...string) bool {
		text := strings.ToLower(key + "=" + value)
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
	}
	switch {
	case !AsksForGuard(key, value):
		return true
	case has("sasl"):
		return p.Authentication && (p.TLS || !has("ssl"))
	case has("tls", "ssl") && has("auth", "verif", "mutual", "mtls", "cert"), has("clientauth", "client.auth"):
		return p.Certificate
	case has("tls", "ssl"):
		return p.TLS
	case has("authentication"):
		return p.Authentication
	}
	return p.Authorization
}

// unknownGuard is an unknown key that may be about a protection. It is judged once all values are known.
type unknownGuard struct {
	Setting
	near string // the most similar known key, if that is a guard
}

var plainSwitch = regexp.MustCompile(`(?i)^(tls|auth|authentication|authorization)[._-]?(enabled?|mode)=(true|false|yes|no|on|off|enforcing)$`)

// reviewGuard rejects g if the server would be more open without it than its user has asked.
func (v *values) reviewGuard(r *Review, g unknownGuard) {
	spec := &v.keys.spec
	var has Protection
	if spec.Protection != nil {
		has = spec.Protection(v.pointer())
	}
	text := ErrUnknownKey.Error()
	// A key among those of the guards may be any restriction, whatever its value, unless it is a plain switch.
	harmless := has.Meets(g.Key, g.Value) && (plainSwitch.MatchString(g.Key+"="+g.Value) || g.near == "" && !spec.Guards(g.Key))
	switch now, _ := v.text(g.near); {
	case g.near != "":
		text += ", did you mean " + g.near + "?"
		harmless = harmless || strings.EqualFold(now, g.Value)
	case !has.Meets(g.Key, g.Value):
		text += ", and would protect nothing: " + GuardKeys
	}
	if harmless {
		r.notices = append(r.notices, Notice{Key: g.Key, Text: text, From: g.From})
	} else {
		r.errs = append(r.errs, &ValueError{g.Key, g.Value, g.From, text, ErrUnknownKey})
	}
}

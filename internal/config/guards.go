package config

import (
	"regexp"
	"strings"
)

// guardWord matches a word of a key that is about access control or TLS, and not the same letters inside another word.
var guardWord = regexp.MustCompile(`(^|[._-])(?i:tls|ssl|acl|auth|sasl)|Tls|TLS|Ssl|SSL|Acl|ACL|Auth|Sasl|SASL`)

// AsksForGuard reports whether a setting reads as a demand for access control or TLS, in the spelling of any product.
func AsksForGuard(key, value string) bool {
	switch strings.ToLower(value) {
	case "true", "yes", "on", "1", "enabled", "enforcing", "require", "required":
		return guardWord.MatchString(key)
	case "tls", "ssl", "sasl_ssl", "sasl_plaintext":
		return true
	}
	return false
}

// GuardKeys tells an operator which keys have the effect.
const GuardKeys = "users are required with authenticationEnabled=true and authorizationEnabled=true, TLS with tls.server.mode=enforcing"

// Package fingerprint lets a super user find out that two servers have different passwords for a user, without learning
// either.
package fingerprint

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"rmq/internal/wire/codec"
)

// Header asks for fingerprints in the response to AUTH_LIST_USER.
type Header struct {
	Wanted bool `ext:"rmqFingerprints"`
}

// User is an element of that response.
type User struct {
	codec.UserInfo
	Fingerprint string `json:"fingerprint,omitempty"`
}

// sumBytes is too short to confirm a guess of a strong password or secret. One difference in 65,536 goes unnoticed.
const sumBytes = 2

// Of returns the fingerprint of a password at a server with that node secret.
func Of(secret, user, password string) string {
	return sum(secret, "") + ":" + sum(secret, user+"\x00"+password)
}

func sum(secret, text string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("rmq fingerprint\x00" + text))
	return hex.EncodeToString(mac.Sum(nil)[:sumBytes])
}

// Differ reports whether two fingerprints prove different passwords. Those of different node secrets prove nothing.
func Differ(a, b string) bool {
	secretA, passwordA, _ := strings.Cut(a, ":")
	secretB, passwordB, _ := strings.Cut(b, ":")
	return secretA == secretB && passwordA != passwordB
}

package tables

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"rmq/internal/broker/core/conf"
)

// sealedText is the encrypted table of users in the log. Apache brokers that have a copy of the log give any record to
// a client that requests its position.
type sealedText struct {
	AccessKey string `json:"accessKey"` // of innerClientAuthenticationCredentials
	Nonce     []byte `json:"nonce"`
	Sealed    []byte `json:"sealed"`
}

// Seal encrypts a secret table with the secret of the nodes. Without a secret any host may copy the log, and the table
// stays plain. Other tables are never encrypted.
func (t *Spec) Seal(c *conf.Config, text []byte) ([]byte, error) {
	if !t.Secret {
		return text, nil
	}
	keys, _ := c.Keys() // the review of the configuration has reported any error
	if keys == nil || len(keys.Keys) == 0 {
		return text, nil
	}

	k := keys.Keys[0]
	box, err := sealer(k.Secret)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, box.NonceSize())
	_, _ = rand.Read(nonce) // never fails
	sealed := box.Seal(nil, nonce, text, nil)
	return json.Marshal(sealedText{
		AccessKey: k.Name,
		Nonce:     nonce,
		Sealed:    sealed,
	})
}

// unseal decrypts a text of seal. It returns other texts as they are.
func (t *Spec) unseal(c *conf.Config, text []byte) ([]byte, error) {
	var s sealedText
	if !t.Secret || !isSealed(text) {
		return text, nil
	}
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, err
	}

	keys, _ := c.Keys()
	for _, secret := range keys.Secrets(s.AccessKey) {
		if plain, ok := s.open(secret); ok {
			return plain, nil
		}
	}
	return nil, fmt.Errorf("the users in the log are sealed with the secret of %s: %w", s.AccessKey, errNoSecret)
}

func isSealed(text []byte) bool {
	return bytes.Contains(text, []byte(`"sealed":`))
}

// open decrypts s, and reports whether secret is the right one.
func (s *sealedText) open(secret string) ([]byte, bool) {
	box, err := sealer(secret)
	if err != nil || len(s.Nonce) != box.NonceSize() {
		return nil, false
	}
	plain, err := box.Open(nil, s.Nonce, s.Sealed, nil)
	return plain, err == nil
}

var errNoSecret = errors.New("this node does not know it: " +
	"give all nodes the same innerClientAuthenticationCredentials, " +
	"and name the former ones in formerNodeCredentials while they change")

// sealer returns AES-GCM with a key derived from secret.
func sealer(secret string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(secret), nil, "rmq tables", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

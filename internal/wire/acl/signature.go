package acl

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"hash"
	"slices"

	"rmq/auth"
	"rmq/internal/wire/codec"
)

// Ext fields that identify the sender of a request (org.apache.rocketmq.acl.common.SessionCredentials).
const (
	fieldAccessKey = "AccessKey"
	fieldToken     = "SecurityToken"
	fieldSignature = "Signature"
	// fieldNonce carries the server's nonce for this connection (GET_NONCE), so that a signature is valid nowhere else.
	// Apache does not have it.
	fieldNonce = "Nonce"
	// fieldUniqueKey is added to a query after it was signed, by clients up to 4.9.3.
	fieldUniqueKey = "_UNIQUE_KEY_QUERY"

	// version493 is the version number that clients of 4.9.3 send.
	version493 = 399
)

// signatureBytes is the length of a signature: 20 bytes in Base64.
const signatureBytes = 28

// signer makes signatures with one secret. Not for concurrent use.
type signer struct {
	mac    hash.Hash
	order  []int32 // indexes of the ext fields, sorted by key
	values []byte  // their values, joined
	sum    [sha1.Size]byte
	text   [signatureBytes]byte // sum in Base64
	former *signer              // verifies with the next secret; nil if there is none
}

// newSigner returns a signer that signs with the first secret and verifies with all. It needs at least one.
func newSigner(secrets ...string) *signer {
	s := &signer{mac: hmac.New(sha1.New, []byte(secrets[0]))}
	if len(secrets) > 1 {
		s.former = newSigner(secrets[1:]...)
	}
	return s
}

// sign returns the signature of a request, in a buffer that the next call overwrites. It covers the values of the ext
// fields, sorted by key, and the body. It omits the signature field, and the fields for which leave returns true.
func (s *signer) sign(req *codec.Command, leave func(key []byte) bool) []byte {
	s.order = s.order[:0]
	for i := range req.Ext {
		key := req.Ext[i].Key
		if string(key) == fieldSignature || leave(key) {
			continue
		}

		// Insertion sort, because most clients send the fields nearly in order. Java sends each field twice in the
		// binary header; only the last one counts, as in its map.
		at := len(s.order)
		order := 1
		for at > 0 {
			order = bytes.Compare(key, req.Ext[s.order[at-1]].Key)
			if order >= 0 {
				break
			}
			at--
		}
		if order == 0 && at > 0 {
			s.order[at-1] = int32(i)
			continue
		}
		s.order = slices.Insert(s.order, at, int32(i))
	}

	s.values = s.values[:0]
	for _, i := range s.order {
		s.values = append(s.values, req.Ext[i].Value...)
	}
	s.mac.Reset()
	_, _ = s.mac.Write(s.values) // writing to a hash never fails
	_, _ = s.mac.Write(req.Body)
	base64.StdEncoding.Encode(s.text[:], s.mac.Sum(s.sum[:0]))
	return s.text[:]
}

// verify reports whether a request was signed with one of the secrets.
func (s *signer) verify(req *codec.Command) bool {
	if s.made(req) {
		return true
	}
	return s.former != nil && s.former.verify(req)
}

// made reports whether a request was signed with this signer's own secret.
func (s *signer) made(req *codec.Command) bool {
	signature, _ := req.Get(fieldSignature)
	if len(signature) != signatureBytes {
		return false
	}

	early := req.Version <= version493
	addedLater := func(key []byte) bool {
		return early && string(key) == fieldUniqueKey
	}
	if subtle.ConstantTimeCompare(s.sign(req, addedLater), signature) == 1 {
		return true
	}

	// The Go client adds the token after it has signed, so try again without it.
	if _, token := req.Get(fieldToken); !token {
		return false
	}
	withoutToken := s.sign(req, func(key []byte) bool {
		return addedLater(key) || string(key) == fieldToken
	})
	return subtle.ConstantTimeCompare(withoutToken, signature) == 1
}

// Signer signs the requests of a client as Java clients do (org.apache.rocketmq.acl.common.AclClientRPCHook).
// Not for concurrent use.
type Signer struct {
	// Nonce is the server's nonce for the connection, "" if it has given none.
	Nonce string

	c       auth.Credentials
	s       *signer
	frame   []byte
	request codec.Command
}

// NewSigner returns a Signer for the credentials.
func NewSigner(c auth.Credentials) *Signer {
	return &Signer{c: c, s: newSigner(c.SecretKey)}
}

// SignFrame signs the last request in dst, a whole frame that begins at from.
func (s *Signer) SignFrame(dst []byte, from int) ([]byte, error) {
	req := &s.request
	if err := codec.ParseCommand(dst[from+4:], req); err != nil {
		return dst, err
	}

	// If the request has no signature yet, try to insert the new fields into the frame as it is.
	if !slices.ContainsFunc(req.Ext, signs) {
		n := len(req.Ext)
		s.add(req)
		if dst, ok := codec.InsertExt(dst, from, req.Ext[n:]); ok {
			return dst, nil
		}
	}

	// Otherwise encode it again, from a copy: req aliases the bytes that it was parsed from.
	s.frame = append(s.frame[:0], dst[from:]...)
	if err := codec.ParseCommand(s.frame[4:], req); err != nil {
		return dst, err
	}
	s.Sign(req)
	dst = codec.AppendCommand(dst[:from], req)
	if cap(s.frame) > keepFrame {
		s.frame = nil
		s.request = codec.Command{}
	}
	return dst, nil
}

// keepFrame is the largest buffer for frames that a signer keeps.
const keepFrame = 64 << 10

// Sign adds the signature to req, in place of one that it has.
func (s *Signer) Sign(req *codec.Command) {
	RemoveSignature(req)
	s.add(req)
}

// add appends the fields that identify the sender, and then the signature, which covers them.
func (s *Signer) add(req *codec.Command) {
	req.Add(fieldAccessKey, s.c.AccessKey)
	if s.c.SecurityToken != "" {
		req.Add(fieldToken, s.c.SecurityToken)
	}
	if s.Nonce != "" {
		req.Add(fieldNonce, s.Nonce)
	}
	leaveNone := func([]byte) bool { return false }
	signature := s.s.sign(req, leaveNone)
	req.AddBytes(fieldSignature, signature)
}

// RemoveSignature removes the fields that identify the sender of req. A signature covers the values of a request but
// not its code, so another client that sees it could make other requests with it.
func RemoveSignature(req *codec.Command) {
	req.Ext = slices.DeleteFunc(req.Ext, signs)
}

// signs reports whether an ext field is part of a signature.
func signs(f codec.Field) bool {
	switch string(f.Key) {
	case fieldAccessKey, fieldToken, fieldNonce, fieldSignature:
		return true
	}
	return false
}

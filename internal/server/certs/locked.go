package certs

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"
	"slices"
	"unicode/utf16"
)

// unlock returns text, the PEM file of a private key, without its password.
func unlock(text []byte, password string) ([]byte, error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Headers["DEK-Info"] != "":
			return nil, errors.New("it is locked in the old way of OpenSSL, which Apache does not read either: " +
				"write it with openssl pkcs8 -topk8")
		case block.Type != "ENCRYPTED PRIVATE KEY":
		case password == "":
			return nil, errors.New("it has a password")
		default:
			der, err := decrypt(block.Bytes, password)
			if err != nil {
				return nil, err
			}
			if _, err := x509.ParsePKCS8PrivateKey(der); err != nil {
				return nil, errWrongPassword
			}
			return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
		}
	}
	return text, nil
}

var errWrongPassword = errors.New("the password is wrong")

// Ways to lock a key. OpenSSL writes the first by default. Java 8 reads only the others, so guides for RocketMQ name
// one of them.
var (
	pbes2       = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}
	pbeMD5DES   = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 3}
	pbeSHA1RC4  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 1, 1}
	pbeSHA13DES = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 1, 3}

	pbkdf2ID = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}
)

// salted are the parameters of a key that comes from a password.
type salted struct {
	Salt   []byte
	Rounds int
	Bytes  int                      `asn1:"optional"`
	Hash   pkix.AlgorithmIdentifier `asn1:"optional"`
}

// decrypt opens an EncryptedPrivateKeyInfo of PKCS #8 (RFC 5958).
func decrypt(der []byte, password string) ([]byte, error) {
	var locked struct {
		How  pkix.AlgorithmIdentifier
		Data []byte
	}
	if _, err := asn1.Unmarshal(der, &locked); err != nil {
		return nil, err
	}
	id := locked.How.Algorithm
	params := locked.How.Parameters.FullBytes
	if id.Equal(pbes2) {
		return decryptPBES2(params, locked.Data, password)
	}

	// The older schemes fix the hash and the cipher by their identifier. Their parameters are only salt and rounds.
	var p salted
	if _, err := asn1.Unmarshal(params, &p); err != nil {
		return nil, err
	}
	switch {
	case id.Equal(pbeSHA1RC4):
		c, err := rc4.NewCipher(stretch(1, password, p, 16))
		if err != nil {
			return nil, err
		}
		c.XORKeyStream(locked.Data, locked.Data)
		return locked.Data, nil
	case id.Equal(pbeSHA13DES):
		block, err := des.NewTripleDESCipher(stretch(1, password, p, 24))
		return decryptCBC(block, err, stretch(2, password, p, 8), locked.Data)
	case id.Equal(pbeMD5DES): // PBKDF1
		sum := md5.Sum(append([]byte(password), p.Salt...))
		for range p.Rounds - 1 {
			sum = md5.Sum(sum[:])
		}
		block, err := des.NewCipher(sum[:8])
		return decryptCBC(block, err, sum[8:], locked.Data)
	}
	return nil, unknownWay(id)
}

func unknownWay(id asn1.ObjectIdentifier) error {
	return fmt.Errorf("it is locked in a way that is not known (%v): write it with openssl pkcs8 -topk8", id)
}

// decryptPBES2 decrypts by the scheme PBES2 of RFC 8018, with PBKDF2.
func decryptPBES2(params, data []byte, password string) ([]byte, error) {
	var how struct{ Key, Cipher pkix.AlgorithmIdentifier }
	if _, err := asn1.Unmarshal(params, &how); err != nil {
		return nil, err
	}
	if !how.Key.Algorithm.Equal(pbkdf2ID) {
		return nil, unknownWay(how.Key.Algorithm)
	}
	var p salted
	if _, err := asn1.Unmarshal(how.Key.Parameters.FullBytes, &p); err != nil {
		return nil, err
	}

	// PBES2 names its hash and its cipher separately, each by an object identifier.
	hashes := map[string]func() hash.Hash{
		"":                    sha1.New, // the default
		"1.2.840.113549.2.7":  sha1.New,
		"1.2.840.113549.2.9":  sha256.New,
		"1.2.840.113549.2.10": sha512.New384,
		"1.2.840.113549.2.11": sha512.New,
	}
	ciphers := map[string]struct {
		start func(key []byte) (cipher.Block, error)
		bytes int // of the key
	}{
		"2.16.840.1.101.3.4.1.2":  {aes.NewCipher, 16},
		"2.16.840.1.101.3.4.1.22": {aes.NewCipher, 24},
		"2.16.840.1.101.3.4.1.42": {aes.NewCipher, 32},
		"1.2.840.113549.3.7":      {des.NewTripleDESCipher, 24},
	}
	newHash := hashes[p.Hash.Algorithm.String()]
	c := ciphers[how.Cipher.Algorithm.String()]
	switch {
	case newHash == nil:
		return nil, unknownWay(p.Hash.Algorithm)
	case c.start == nil:
		return nil, unknownWay(how.Cipher.Algorithm)
	}

	key, err := pbkdf2.Key(newHash, password, p.Salt, p.Rounds, c.bytes)
	if err != nil {
		return nil, err
	}
	var iv []byte
	if _, err := asn1.Unmarshal(how.Cipher.Parameters.FullBytes, &iv); err != nil {
		return nil, err
	}
	block, err := c.start(key)
	return decryptCBC(block, err, iv, data)
}

// decryptCBC also takes the padding away. err comes from making block.
func decryptCBC(block cipher.Block, err error, iv, data []byte) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	size := block.BlockSize()
	if len(iv) != size || len(data) == 0 || len(data)%size != 0 {
		return nil, errors.New("it is corrupt")
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(data, data)
	pad := int(data[len(data)-1])
	if pad == 0 || pad > size {
		return nil, errWrongPassword
	}
	return data[:len(data)-pad], nil
}

// stretch derives n bytes from a password as PKCS #12 does with SHA-1 (RFC 7292, appendix B): a key with purpose 1,
// an initialization vector with 2.
func stretch(purpose byte, password string, p salted, n int) (out []byte) {
	const v = 64 // bytes of a block of SHA-1
	fill := func(b []byte) []byte {
		full := slices.Repeat(b, v) // more than enough
		return full[:(len(b)+v-1)/v*v]
	}

	// The password is encoded as big-endian UTF-16 with a final zero.
	var text []byte
	for _, u := range append(utf16.Encode([]rune(password)), 0) {
		text = append(text, byte(u>>8), byte(u))
	}
	in := append(fill(p.Salt), fill(text)...)

	for {
		sum := sha1.Sum(append(slices.Repeat([]byte{purpose}, v), in...))
		for range p.Rounds - 1 {
			sum = sha1.Sum(sum[:])
		}
		if out = append(out, sum[:]...); len(out) >= n {
			return out[:n]
		}
		// Each block of the input grows by the sum, and by one.
		add := slices.Repeat(sum[:], 4)[:v]
		for block := range slices.Chunk(in, v) {
			carry := 1
			for i := v - 1; i >= 0; i-- {
				carry += int(block[i]) + int(add[i])
				block[i] = byte(carry)
				carry >>= 8
			}
		}
	}
}

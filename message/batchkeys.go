package message

import (
	"encoding/binary"
	"encoding/hex"
)

// BatchKeys replaces the properties UNIQ_KEY and WAIT in the items of a batch, which would take half as much as a body of 100 bytes.
// With the zero value each item has its own.
type BatchKeys struct {
	// First is the unique key of the first message. Message i adds i to its last four hexadecimal digits, modulo 65536.
	First  []byte
	NoWait bool
}

const (
	// counterDigits end a unique key.
	counterDigits = 4
	// The unique keys of clients have 32 characters, or 56 with IPv6.
	minKeyBytes, maxKeyBytes = 32, 56
)

// Valid reports whether First has the form of a client's unique key: 32 to 56 upper-case hexadecimal digits.
func (k BatchKeys) Valid() bool {
	for _, c := range k.First {
		if (c < '0' || c > '9') && (c < 'A' || c > 'F') {
			return false
		}
	}
	return len(k.First) >= minKeyBytes && len(k.First) <= maxKeyBytes
}

// counter returns the number at the end of First, which is valid.
func (k BatchKeys) counter() int {
	var n [2]byte
	_, _ = hex.Decode(n[:], k.First[len(k.First)-counterDigits:])
	return int(binary.BigEndian.Uint16(n[:]))
}

// putCounter writes n into the end of key.
func putCounter(key []byte, n int) {
	binary.BigEndian.PutUint32(key[len(key)-counterDigits:], uint32(hexDigits(uint32(n))))
}

// AppendKey appends the unique key of message i. k must be valid.
func (k BatchKeys) AppendKey(dst []byte, i int) []byte {
	dst = append(dst, k.First...)
	putCounter(dst, k.counter()+i)
	return dst
}

// AppendProperties appends all properties of message i, whose item has own. k must be valid.
func (k BatchKeys) AppendProperties(dst []byte, i int, own Properties) []byte {
	dst = append(k.AppendKey(append(dst, keyName...), i), valueEnd)
	return append(own.appendEnded(dst), k.wait()...)
}

// bytes returns the size of the two properties.
func (k BatchKeys) bytes() int { return len(keyName) + len(k.First) + 1 + len(k.wait()) }

const keyName = PropUniqKey + "\x01"

func (k BatchKeys) wait() string {
	if k.NoWait {
		return PropWait + "\x01false\x02"
	}
	return PropWait + "\x01true\x02"
}

// appendEnded appends p with the end of its last property.
func (p Properties) appendEnded(dst []byte) []byte {
	dst = append(dst, p...)
	if p.open() {
		dst = append(dst, valueEnd)
	}
	return dst
}

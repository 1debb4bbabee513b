package protocol

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves for every byte at every place of a word that the tests of eight bytes agree with those of one.
func TestWords(t *testing.T) {
	for _, around := range []byte{' ', '!', '#', ']', 0x7f} {
		for at := range 8 {
			for ch := range 256 {
				b := bytes.Repeat([]byte{around}, 8)
				b[at] = byte(ch)
				special := ch == '"' || ch == '\\'
				require.Equal(t, special, quoteOrBackslash(word(b)), "%q", b)
				require.Equal(t, !special && ch >= ' ' && ch < 0x80, needsNoEscape(word(b)), "%q", b)
			}
		}
	}
}

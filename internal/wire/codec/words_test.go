package codec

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

// Proves for every byte at every place of a long text that the searches in large steps do not pass it by, nor stop early.
func TestLongTexts(t *testing.T) {
	const length = 33 * longText
	for _, at := range []int{0, 7, 8, 31, 32, longText - 1, longText, 17*longText - 1, 17 * longText, length - 1} {
		for ch := range 256 {
			b := bytes.Repeat([]byte{'!', 0x7f}, length/2)
			b[at] = byte(ch)
			plain, clean := length, length
			if ch == '"' || ch == '\\' {
				plain = at
			}
			if plain == at || ch < ' ' || ch >= 0x80 {
				clean = at / 32 * 32
			}
			require.Equal(t, clean, unescaped(b), "%#x at %d", ch, at)
			require.Equal(t, plain, (&scanner{b: b}).plain(0), "%#x at %d", ch, at)
			require.Equal(t, plain, (&scanner{b: append(b, `"\`...)}).plain(0), "%#x at %d", ch, at)
		}
	}
}

package codec

import "bytes"

// Long strings of a header, above all the ids in the response to a batch, are searched eight bytes at a time.

const (
	everyByte = 0x0101010101010101
	highBits  = 0x80 * everyByte
)

// word returns the first eight bytes of b.
func word[T ~[]byte | ~string](b T) uint64 {
	_ = b[7]
	return uint64(b[0]) | uint64(b[1])<<8 | uint64(b[2])<<16 | uint64(b[3])<<24 |
		uint64(b[4])<<32 | uint64(b[5])<<40 | uint64(b[6])<<48 | uint64(b[7])<<56
}

// below is not zero if a byte of w is less than n, which is at most 128.
func below(w, n uint64) uint64 {
	return (w - n*everyByte) &^ w & highBits
}

func quoteOrBackslash(w uint64) bool {
	return below(w^'"'*everyByte, 1)|below(w^'\\'*everyByte, 1) != 0
}

// needsNoEscape reports whether all bytes of w are ASCII that a JSON string may have as it is.
func needsNoEscape(w uint64) bool {
	return w&highBits|below(w, ' ') == 0 && !quoteOrBackslash(w)
}

// longText is the length from which a string is searched in larger steps.
const longText = 64

// unescaped returns a number of bytes at the start of text that need no escape. It is for long texts, and may miss the last few.
func unescaped[T ~[]byte | ~string](text T) (n int) {
	// Each term has the high bit of a byte set if the byte is no control character, quote or backslash, given that it is ASCII.
	plain := func(w uint64) uint64 {
		const toHigh = 0x7F * everyByte
		return (w + (0x80-' ')*everyByte) & (w ^ '"'*everyByte + toHigh) & (w ^ '\\'*everyByte + toHigh) &^ w
	}
	for ; len(text) >= 32; text, n = text[32:], n+32 {
		if plain(word(text))&plain(word(text[8:]))&plain(word(text[16:]))&plain(word(text[24:]))&highBits != highBits {
			break
		}
	}
	return n
}

// indexQuoteOrBackslash returns the index of the first of either in b, or its length.
func indexQuoteOrBackslash(b []byte) (n int) {
	// In steps, or a text with many backslashes would be searched up to its quote for each of them.
	const step = 16 * longText
	for ; n < len(b); n += step {
		part := b[n:min(n+step, len(b))]
		quote := bytes.IndexByte(part, '"')
		if quote >= 0 {
			part = part[:quote]
		}
		if i := bytes.IndexByte(part, '\\'); i >= 0 {
			return n + i
		}
		if quote >= 0 {
			return n + quote
		}
	}
	return len(b)
}

package protocol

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

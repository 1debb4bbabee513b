package codec

import "rmq/remoting/protocol"

// languageOf is the language with a number that came as text.
func languageOf(n int64) protocol.Language {
	if n < 0 || n > 255 {
		return protocol.Other
	}
	return protocol.Language(n)
}

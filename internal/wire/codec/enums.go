package codec

import (
	"fmt"
	"strconv"
)

// languageOf is the language with a number that came as text.
func languageOf(n int64) Language {
	if n < 0 || n > 255 {
		return Other
	}
	return Language(n)
}

// CMResult is the outcome of consuming a message that was pushed by hand (CMResult).
type CMResult string

// The results, in Java's order.
const (
	CMSuccess        CMResult = "CR_SUCCESS"
	CMLater          CMResult = "CR_LATER"
	CMRollback       CMResult = "CR_ROLLBACK"
	CMCommit         CMResult = "CR_COMMIT"
	CMThrowException CMResult = "CR_THROW_EXCEPTION"
	CMReturnNull     CMResult = "CR_RETURN_NULL"
)

var cmResults = []CMResult{CMSuccess, CMLater, CMRollback, CMCommit, CMThrowException, CMReturnNull}

// UnmarshalText takes a name, or the place of one in Java's list.
func (r *CMResult) UnmarshalText(text []byte) error {
	i, err := strconv.Atoi(string(text))
	switch {
	case err != nil:
		*r = CMResult(text)
	case i >= 0 && i < len(cmResults):
		*r = cmResults[i]
	default:
		return fmt.Errorf("%q is no result of a consumer, such as CR_SUCCESS", text)
	}
	return nil
}

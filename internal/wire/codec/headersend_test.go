package codec

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that each field of SendHeader has one row, whose kind fits its type, and that only its letter and its name find that row.
func TestSendFields(t *testing.T) {
	types := map[sendKind]reflect.Type{
		sendText:     reflect.TypeFor[[]byte](),
		sendInt32:    reflect.TypeFor[int32](),
		sendInt64:    reflect.TypeFor[int64](),
		sendBool:     reflect.TypeFor[bool](),
		sendOptional: reflect.TypeFor[int32](),
		sendLimit:    reflect.TypeFor[int32](),
	}
	withoutRow := map[uintptr]reflect.Type{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[SendHeader]()) {
		if f.Name != "HasMaxReconsume" {
			withoutRow[f.Offset] = f.Type
		}
	}
	for i, f := range sendFields {
		require.Equal(t, withoutRow[f.offset], types[f.kind], f.name)
		delete(withoutRow, f.offset)
		for _, key := range []string{f.letter, f.name} {
			row, known := sendRow([]byte(key))
			require.Equal(t, key != "", known, key)
			if known {
				require.EqualValues(t, i, row, key)
			}
		}
	}
	require.Empty(t, withoutRow)
	for _, key := range []string{"A", "n", "o", "Topic", "topix", "bname"} {
		_, known := sendRow([]byte(key))
		require.False(t, known, key)
	}
}

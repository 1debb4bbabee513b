package proxy

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v2 "rmq/internal/wire/v2"
)

func encodeSend(t testing.TB, messages ...*v2.Message) []byte {
	data, err := proto.Marshal(&v2.SendMessageRequest{Messages: messages})
	require.NoError(t, err)
	return data
}

// Proves that the body of a lone message is not copied.
func TestDecodeKeepsBody(t *testing.T) {
	data := encodeSend(t, note("t", "1", "body"))
	var got v2.SendMessageRequest
	require.NoError(t, decode(data, &got))
	require.Same(t, &data[bytes.LastIndex(data, []byte("body"))], &got.Messages[0].Body[0])
}

// Proves that decode and the library agree on every send.
func FuzzDecodeSend(f *testing.F) {
	one := encodeSend(f, note("t", "1", "a"))
	f.Add(one)
	f.Add(one[:len(one)-1])
	f.Add(append(bytes.Clone(one), 0x10, 1)) // a field of a later version
	f.Add(encodeSend(f, note("t", "1", "a"), note("t", "2", "b")))
	f.Add(encodeSend(f, note("t", "1", "")))
	f.Add([]byte("\x0a\x06\x22\x01a\x22\x01b"))    // two bodies
	f.Add([]byte("\x0a\x06\x0a\x01\xff\x22\x01b")) // a broken topic
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want v2.SendMessageRequest
		if proto.Unmarshal(data, &want) != nil {
			require.Error(t, decode(data, &got))
			return
		}
		require.NoError(t, decode(data, &got))
		require.True(t, proto.Equal(&want, &got))
	})
}

// Proves that the response to a stored message has every field of its entry, also one that the interface gains later.
func TestEncodeStored(t *testing.T) {
	full := &v2.SendResultEntry{Status: statusOK, MessageId: "id", TransactionId: "tx", Offset: 1 << 40, RecallHandle: "handle"}
	fields := full.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		require.True(t, full.ProtoReflect().Has(fields.Get(i)), fields.Get(i).Name())
	}
	for _, entry := range []*v2.SendResultEntry{full, {Status: statusOK}} {
		want := &v2.SendMessageResponse{Status: statusOK, Entries: []*v2.SendResultEntry{entry}}
		var got v2.SendMessageResponse
		require.NoError(t, proto.Unmarshal(encodeStored(want), &got))
		require.True(t, proto.Equal(want, &got))
	}
}

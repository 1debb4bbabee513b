package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/wire/codec"
	"rmq/message"
	"rmq/remoting/protocol"
)

var anyEncoding = rapid.SampledFrom([]protocol.Serialize{protocol.JSON, protocol.Binary})

// Proves that the shortcut writes the bytes of the general encoder.
func TestAppendSend(t *testing.T) {
	name := rapid.StringMatching(`[\w%-]{1,40}`)
	rapid.Check(t, func(t *rapid.T) {
		h := sendHeader(false)
		h.Topic = []byte(name.Draw(t, "topic"))
		h.QueueID = rapid.Int32().Draw(t, "queue")
		h.BornMillis = rapid.Int64().Draw(t, "born")
		h.Flag = rapid.Int32Range(0, 1).Draw(t, "flag")
		for range rapid.IntRange(0, 4).Draw(t, "properties") {
			h.Properties = message.AppendProperty(h.Properties, name.Draw(t, "key"), name.Draw(t, "value"))
		}
		opaque := rapid.Int32().Draw(t, "opaque")
		s := anyEncoding.Draw(t, "encoding")
		want := codec.AppendSendRequest([]byte("earlier"), codec.RequestSendMessageV2, opaque, 0, s, &h, 100)
		require.Equal(t, string(want), string(appendSend([]byte("earlier"), opaque, s, &h, 100)))
	})
}

// Proves that the shortcut agrees with the general parser, whatever the texts and the body contain.
func TestParseResponse(t *testing.T) {
	text := rapid.SampledFrom([]string{"", `,"opaque":7,`, `{"code":0,`})
	rapid.Check(t, func(t *rapid.T) {
		want := codec.Command{
			Code: rapid.Int32Range(0, 1).Draw(t, "code"), Flag: 1, Opaque: rapid.Int32().Draw(t, "opaque"),
			Serialize: anyEncoding.Draw(t, "encoding"), Remark: []byte(text.Draw(t, "remark")), Body: []byte(text.Draw(t, "body")),
			Ext: []codec.Field{{Key: []byte("opaque"), Value: []byte(text.Draw(t, "field"))}},
		}
		frame := codec.AppendCommand(nil, &want)[4:]
		got := codec.Command{Code: 99}
		require.NoError(t, parseResponse(frame, &got))
		require.True(t, got.IsResponse())
		require.Equal(t, []any{want.Code, want.Opaque, string(want.Body)}, []any{got.Code, got.Opaque, string(got.Body)})
		require.Error(t, parseResponse(frame[:rapid.IntRange(0, len(frame)-len(want.Body)-1).Draw(t, "length")], &got))
	})
}

package proxy

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	v2 "rmq/internal/wire/v2"
	"rmq/message"
)

func stored(topic string, pairs ...string) *message.Record {
	m := &message.Record{Topic: []byte(topic), Body: []byte("body"), BornTimestamp: 1_000_000}
	for i := 0; i < len(pairs); i += 2 {
		m.Properties = message.AppendProperty(m.Properties, pairs[i], pairs[i+1])
	}
	return m
}

// Proves that no stored bytes make a message that gRPC cannot encode, or a time that clients reject.
func TestAnyMessageIsEncodable(t *testing.T) {
	names := []string{
		message.PropKeys, message.PropTags, message.PropUniqKey, message.PropLiteTopic, message.PropTimerDeliverMs, message.PropTimerDelaySec,
		propMessageGroup, propTrace, propKeySizes, "RETRY_TOPIC", "DLQ_ORIGIN_TOPIC", "DLQ_ORIGIN_MESSAGE_ID", "colour", "\xb6\xa9",
	}
	values := rapid.SampledFrom([]string{"a", "\xb6\xa9 \xb5\xa5", "é ü", "1,1", "1,2", "-1", "9223372036854775807"})
	rapid.Check(t, func(t *rapid.T) {
		var pairs []string
		for _, name := range rapid.SliceOf(rapid.SampledFrom(names)).Draw(t, "names") {
			pairs = append(pairs, name, values.Draw(t, name))
		}
		m := stored(rapid.SampledFrom([]string{"t", "%RETRY%g", "%DLQ%g"}).Draw(t, "topic"), pairs...)
		m.BornTimestamp = rapid.SampledFrom([]int64{math.MinInt64, 0, math.MaxInt64}).Draw(t, "born")
		out := messageOf(m, "", 100)
		_, err := proto.Marshal(out)
		require.NoError(t, err)
		require.NoError(t, out.SystemProperties.BornTimestamp.CheckValid())
	})
}

// Proves that a consumer gets a message in the form that it was sent in, or can tell that it does not.
func TestMessageKeepsItsForm(t *testing.T) {
	gbk := stored("t", message.PropKeys, "\xb6\xa9")
	out := messageOf(gbk, "", 100)
	require.Equal(t, []string{"\uFFFD"}, out.SystemProperties.Keys)
	require.Equal(t, base64.StdEncoding.EncodeToString(gbk.Properties), out.UserProperties[propRaw])

	timed := messageOf(stored("t", message.PropTimerDelaySec, "5", message.PropTimerOut, "1005003"), "", 100).SystemProperties
	require.Equal(t, v2.MessageType_DELAY, timed.MessageType)
	require.EqualValues(t, 1005003, timed.DeliveryTimestamp.AsTime().UnixMilli())

	dead := messageOf(stored("%DLQ%shop%g", "RETRY_TOPIC", "shop%Orders", message.PropUniqKey, "id"), "shop", 100)
	require.Equal(t, []string{"%DLQ%g", "Orders", "id"},
		[]string{dead.Topic.Name, dead.SystemProperties.DeadLetterQueue.Topic, dead.SystemProperties.DeadLetterQueue.MessageId})

	packed := stored("t")
	packed.SysFlag = message.FlagCompressed
	packed.Body = zlibOf(t, make([]byte, 101))
	require.Len(t, messageOf(packed, "", 101).Body, 101)
	out = messageOf(packed, "", 100)
	require.Equal(t, v2.Encoding_GZIP, out.SystemProperties.BodyEncoding)
	require.Equal(t, packed.Body, out.Body)
}

func zlibOf(t *testing.T, plain []byte) []byte {
	var packed bytes.Buffer
	z := zlib.NewWriter(&packed)
	_, err := z.Write(plain)
	require.NoError(t, err)
	require.NoError(t, z.Close())
	return packed.Bytes()
}

// Proves that keys with blanks, and a body that the client for C++ has packed, arrive as they were meant.
func TestKeysAndPackedBodyArrive(t *testing.T) {
	t.Parallel()
	u := newPlace(t).start(t).user(t, "c1")
	for _, keys := range [][]string{{"order 1", " x", "订单\u3000二"}, {"订单\u3000二", "y"}} {
		m := note("t", "1", "")
		m.Body = zlibOf(t, []byte("plain"))
		m.SystemProperties.BodyEncoding = v2.Encoding_GZIP
		m.SystemProperties.Keys = keys
		u.send(m)
		got := u.all("g", "t", 1, nil)[0]
		require.Equal(t, keys, got.SystemProperties.Keys)
		require.Equal(t, "plain", string(got.Body))
		require.Empty(t, got.UserProperties)
	}
}

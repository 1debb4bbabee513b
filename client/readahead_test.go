package client

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/base/compress"
	"rmq/message"
	"rmq/remoting/protocol"
)

// drawResponse returns the body of a response from offset next on, with any tags and compression, and at times a corrupt byte.
func drawResponse(t *rapid.T, next *int64) (body []byte) {
	host := netip.MustParseAddrPort("127.0.0.1:1")
	batch := rapid.Bool().Draw(t, "batch") // its records are siblings, unless their tags differ
	for range rapid.IntRange(1, 9).Draw(t, "records") {
		m := message.Message{Topic: "T", BornHost: host, StoreHost: host, CRCSlot: true}
		m.Body = rapid.SliceOfN(rapid.Byte(), 1, 40).Draw(t, "body")
		tags, rare := []string{"Aa", "BB"}, 5
		if batch {
			m.Properties = message.AppendProperty(m.Properties, message.PropUniqKey, fmt.Sprintf("7F000001%08X", *next))
			tags, rare = []string{"Aa", "Aa", "Aa", "Aa", "BB"}, 30
		}
		m.Properties = message.AppendProperty(m.Properties, message.PropTags, rapid.SampledFrom(tags).Draw(t, "tag"))
		var err error
		if rapid.IntRange(0, rare).Draw(t, "compressed") == rare {
			m.SysFlag = message.FlagCompressed
			m.Body, err = compress.Pack(nil, m.Body, protocol.CompressionZlib)
			require.NoError(t, err)
		}
		at := len(body)
		body, err = message.AppendRecord(body, &m)
		require.NoError(t, err)
		message.StampRecord(body[at:], *next, int64(at), 1)
		*next++
	}
	if rapid.IntRange(0, 3).Draw(t, "corrupt") == 3 {
		body[rapid.IntRange(0, len(body)-1).Draw(t, "byte")] ^= 0x40
	}
	return body
}

// Proves that Poll gets the messages that decoding and filtering each response at once would give, however it splits them.
func TestReadAheadMatchesDecoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sub := newSubscription("T", Tags(rapid.SampledFrom([]string{"*", "Aa"}).Draw(t, "expression")), time.Now())
		var ahead readAhead
		var want []*MessageExt
		var offset int64
		t.Repeat(map[string]func(*rapid.T){
			"pull": func(t *rapid.T) {
				body := drawResponse(t, &offset)
				all, wantErr := DecodeMessages(body, theQueue.BrokerName)
				p, sound, next, err := verifyPulled(body, theQueue, 0, sub)
				require.Equal(t, wantErr, err)
				require.Len(t, all, sound)
				if sound > 0 {
					require.Equal(t, all[sound-1].QueueOffset+1, next)
				}
				if p.compressed {
					require.Equal(t, next, p.unpack(maxPullBytes, next))
				}
				ahead.add(p)
				want = append(want, sub.keep(all)...)
			},
			"poll": func(t *rapid.T) {
				if len(want) == 0 {
					t.Skip()
				}
				first, last := ahead.offsets()
				require.Equal(t, want[0].QueueOffset, first)
				require.Equal(t, want[len(want)-1].QueueOffset, last)
				n := rapid.IntRange(1, len(want)).Draw(t, "n")
				var got []*MessageExt
				c, lent := newCursor(false), 0
				defer c.release()
				for _, p := range ahead.take(nil, n) {
					got = p.appendMessages(got)
					c.each(&p, func(m *MessageExt) {
						require.Equal(t, want[lent], m)
						lent++
					})
				}
				require.Equal(t, want[:n], got)
				require.Equal(t, n, lent)
				want = want[n:]
			},
			"": func(t *rapid.T) {
				bytes := 0
				for _, m := range want {
					bytes += m.StoreBytes
				}
				require.LessOrEqual(t, bytes, ahead.bytes)
				require.Equal(t, bytes == 0, ahead.bytes == 0)
				require.Len(t, want, ahead.count)
			},
		})
	})
}

package acl

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// BenchmarkCheck is what access control adds to each send of a connection.
func BenchmarkCheck(b *testing.B) {
	for _, size := range []int{100, 1024} {
		h := codec.SendHeader{ProducerGroup: []byte("producers"), Topic: []byte("topic-0"), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 4,
			BornMillis: 1_700_000_000_000, Properties: []byte("UNIQ_KEY\x01AC1100020000000000000000000001\x02WAIT\x01true\x02")}
		frame := codec.AppendSendRequest(nil, codec.RequestSendMessageV2, 1, 0, protocol.JSON, &h, size)
		frame = append(frame, make([]byte, size)...)
		frame, err := NewSigner(auth.Credentials{AccessKey: "alice", SecretKey: "12345678"}).SignFrame(frame, 0)
		require.NoError(b, err)
		var req codec.Command
		require.NoError(b, codec.ParseCommand(frame[4:], &req))
		table, err := (&Table{}).CreateUser(codec.UserInfo{Username: "alice", Password: "12345678"})
		if err == nil {
			table, err = table.PutACL(policies("alice", "", entryOf("Group:*", "Sub", "Allow"), entryOf("Topic:*", "Get", "Allow"), entryOf("Topic:topic*", "Pub", "Allow", "127.0.0.0/8")))
		}
		require.NoError(b, err)
		var g Guard
		g.Set(&Rules{Authorize: true, Table: table})
		s := Session{From: netip.MustParseAddr("127.0.0.1")}
		b.Run(map[int]string{100: "100B", 1024: "1KiB"}[size], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if no := g.Check(&s, &Send, &req, true); no != nil {
					b.Fatal(no.Why)
				}
			}
		})
	}
}

// BenchmarkSign is what a client with credentials does for each send of 1 KiB.
func BenchmarkSign(b *testing.B) {
	h := codec.SendHeader{ProducerGroup: []byte("producers"), Topic: []byte("topic-0"), DefaultTopic: []byte("TBW102"), DefaultTopicQueueNums: 4,
		BornMillis: 1_700_000_000_000, Properties: []byte("UNIQ_KEY\x01AC1100020000000000000000000001\x02WAIT\x01true\x02")}
	s := NewSigner(auth.Credentials{AccessKey: "alice", SecretKey: "12345678"})
	plain := codec.AppendSendRequest(nil, codec.RequestSendMessageV2, 1, 0, protocol.JSON, &h, 1024)
	plain = append(plain, make([]byte, 1024)...)
	var frame []byte
	b.ReportAllocs()
	for b.Loop() {
		frame = append(frame[:0], plain...)
		var err error
		if frame, err = s.SignFrame(frame, 0); err != nil {
			b.Fatal(err)
		}
	}
}

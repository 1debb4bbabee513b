// Package raftlogtest has what the tests of raftlog and of its parts share.
package raftlogtest

import (
	"net/netip"

	"rmq/internal/vfs"
	"rmq/internal/vfs/vfstest"
	"rmq/message"
)

var testHost = netip.MustParseAddrPort("10.0.0.1:10911")

// Record returns one message.
func Record(topic string, queue int32, body []byte) []byte {
	rec, err := message.AppendRecord(nil, &message.Message{
		Topic: topic, QueueID: queue, BornTimestamp: 1_700_000_000_000, BornHost: testHost, StoreHost: testHost, Body: body,
	})
	if err != nil {
		panic(err)
	}
	return rec
}

// StallLog makes syncs of segments wait; they keep the name under which they were prepared.
func StallLog(f *vfstest.Faulty, g *vfstest.Gate) {
	for _, dir := range []string{"commitlog", "rmq/prepared"} {
		f.Add(vfstest.Rule{Op: vfs.OpSync, Match: "*/" + dir + "/*", Stall: g})
	}
}

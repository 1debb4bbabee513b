//go:build sweep

package sweep

import (
	"time"

	"rmq/engine/storetool"
)

// scenario leads to a final act.
type scenario struct {
	name  string
	nodes []string // the keys of each node
	keys  string   // of all nodes
	// prepare runs once, without faults, on brokers that have started with the topic T. They are stopped after it.
	prepare func(w *world)
	// act runs in each cell, and starts the brokers; nil does only that. The consumers follow, and their reads are swept too.
	act func(w *world)
	// removes is a directory of the first node, or of the bucket, from which a clean run must remove the oldest file.
	removes string
	// pinned matches the faults that are part of every sample.
	pinned string
}

const (
	raftKeys = "enableDLegerCommitLog=true dLegerGroup=g dLegerPeers=n0-10.0.0.1:10912;n1-10.0.0.2:10912;n2-10.0.0.3:10912"
	// bucketKeys upload a small log soon.
	bucketKeys = "tieredStoreFilePath=" + bucketDir + " tieredStoreGroupCommitSize=65536 tieredStoreGroupCommitTimeout=5000"
	// coldKeys also keep only the end of the log on the disk.
	coldKeys = bucketKeys + " fileReservedSize=1"
)

var (
	single = []string{""}
	pair   = []string{"brokerRole=SYNC_MASTER", "brokerRole=SLAVE brokerId=1 haMasterAddress=10.0.0.1:10912"}
	raft   = []string{raftKeys + " dLegerSelfId=n0", raftKeys + " dLegerSelfId=n1", raftKeys + " dLegerSelfId=n2"}
)

var scenarios = []*scenario{
	// Fillers. Only the last node, or the bucket, has a sound copy of a segment.
	{name: "fill-pair", nodes: pair, prepare: corruptAllButLast, pinned: `n1:read:.*/commitlog/65536:1,error,minute`},
	{name: "fill-raft", nodes: raft, prepare: corruptAllButLast, act: ledByFirst},
	{
		name: "fill-bucket", nodes: single, keys: bucketKeys, prepare: onlyInBucket,
		pinned: `(prepared|index/any|queues.journal):1,error,once|open:.*_tables/12/0:1,timeout,thrice`,
	},
	{name: "fill-bucket-at-start", nodes: single, keys: bucketKeys, prepare: func(w *world) {
		onlyInBucket(w)
		must(w.nodes[0].heap.RemoveAll("/store/consumequeue"))
	}},

	// Truncation at a start.
	{name: "truncate-single", nodes: single, prepare: tornEnd, pinned: `read:/store/commitlog/131072:\d,zeros,once|/65536:1,zeros,minute`},
	{name: "truncate-pair", nodes: pair, prepare: tornEnd},
	{name: "truncate-raft", nodes: raft, prepare: tornEnd},

	// Deletion of segments.
	{name: "delete-expired", nodes: single, prepare: expiredSegments, act: idle(75 * time.Second), removes: "/store/commitlog"},
	{name: "delete-uploaded", nodes: single, prepare: backlog, removes: "/store/commitlog", act: func(w *world) {
		w.nodes[0].keys = coldKeys
		idle(15 * time.Second)(w)
	}},

	// Expiry and deletion of objects.
	{
		name: "expire-objects", nodes: single, keys: coldKeys, prepare: expiredObjects, act: idle(5 * time.Second),
		pinned: `read:/bucket/pages/366d/.*,short,thrice`,
	},
	{
		name: "delete-objects", nodes: single, keys: coldKeys, prepare: expiredObjects, act: idle(16 * time.Minute),
		removes: "/data/30d/",
	},

	// Moving the offset of a consumer group.
	{name: "offset-disk", nodes: single, prepare: backlog, pinned: `(read|mapped):/store/commitlog/0:1,.*,once`},
	{name: "offset-bucket", nodes: single, keys: coldKeys, prepare: func(w *world) {
		w.send("T", 30)
		w.evict()
	}},

	// The progress of timers, delay levels, transactions and pop.
	{name: "waiting-disk", nodes: single, prepare: waiting(backlog)},
	{name: "waiting-pair", nodes: pair, prepare: waiting(backlog)},
	{name: "waiting-bucket", nodes: single, keys: coldKeys, prepare: waiting((*world).evict), pinned: `/rmq/acked:1,short,minute`},
	{name: "waiting-keyless", nodes: raft, keys: "fileReservedSize=1", prepare: (*world).stop, act: keylessLeader},

	// Leaving records out of a copy.
	{name: "convert", nodes: single, prepare: waiting(deletedTopic), act: convert, pinned: `read:/store/consumequeue/T/.*,zeros,once`},
	{name: "repair-copy", nodes: single, prepare: corruptRecord, act: repair(storetool.RepairOptions{To: "/repaired"})},
	{
		name: "repair-in-place", nodes: single, prepare: corruptRecord, act: repair(storetool.RepairOptions{InPlace: true}),
		pinned: `read:/store/commitlog/0:\d,zeros,thrice`,
	},
}

//go:build sweep

package sweep

import (
	"slices"
	"time"

	"rmq/engine/storetool"
	"rmq/internal/lab/labtest"
	"rmq/replication/modes"
)

// scenario leads to a final act.
type scenario struct {
	name string
	mode modes.Mode
	keys string // of all nodes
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
	// bucketKeys upload a small log soon.
	bucketKeys = "tieredStoreFilePath=" + bucketDir + " tieredStoreGroupCommitSize=65536 tieredStoreGroupCommitTimeout=5000"
	// coldKeys also keep only the end of the log on the disk.
	coldKeys = bucketKeys + " fileReservedSize=1"
)

var (
	single = modes.Named(modes.None)
	pair   = modes.Named(modes.Sync)
	raft   = modes.Named(modes.Raft)
)

var scenarios = []*scenario{
	// Fillers. Only the last node, or the bucket, has a sound copy of a segment.
	{name: "fill-pair", mode: pair, prepare: corruptAllButLast, pinned: `n1:read:.*/commitlog/65536:1,error,minute`},
	{name: "fill-raft", mode: raft, prepare: corruptAllButLast, act: ledByFirst},
	{
		name: "fill-bucket", mode: single, keys: bucketKeys, prepare: onlyInBucket,
		pinned: `(prepared|index/any|queues.journal):1,error,once|open:.*_tables/12/0:1,timeout,thrice`,
	},
	{name: "fill-bucket-at-start", mode: single, keys: bucketKeys, prepare: func(w *world) {
		onlyInBucket(w)
		must(w.nodes[0].Disk.RemoveAll("/store/consumequeue"))
	}},

	// Truncation at a start.
	{name: "truncate-single", mode: single, prepare: tornEnd, pinned: `read:/store/commitlog/131072:\d,zeros,once|/65536:1,zeros,minute`},
	{name: "truncate-pair", mode: pair, prepare: tornEnd},
	{name: "truncate-raft", mode: raft, prepare: tornEnd},

	// Deletion of segments.
	{name: "delete-expired", mode: single, prepare: expiredSegments, act: idle(75 * time.Second), removes: "/store/commitlog"},
	{name: "delete-uploaded", mode: single, prepare: backlog, removes: "/store/commitlog", act: func(w *world) {
		w.nodes[0].set(coldKeys)
		idle(15 * time.Second)(w)
	}},

	// Expiry and deletion of objects.
	{
		name: "expire-objects", mode: single, keys: coldKeys, prepare: expiredObjects, act: idle(5 * time.Second),
		pinned: `read:/bucket/pages/366d/.*,short,thrice`,
	},
	{
		name: "delete-objects", mode: single, keys: coldKeys, prepare: expiredObjects, act: idle(16 * time.Minute),
		removes: "/data/30d/",
	},

	// Moving the offset of a consumer group.
	{name: "offset-disk", mode: single, prepare: backlog, pinned: `(read|mapped):/store/commitlog/0:1,.*,once`},
	{name: "offset-bucket", mode: single, keys: coldKeys, prepare: func(w *world) {
		w.send("T", 30)
		w.evict()
	}},

	// The progress of timers, delay levels, transactions and pop.
	{name: "waiting-disk", mode: single, prepare: waiting(backlog)},
	{name: "waiting-pair", mode: pair, prepare: waiting(backlog)},
	{name: "waiting-bucket", mode: single, keys: coldKeys, prepare: waiting((*world).evict), pinned: `/rmq/acked:1,short,minute`},
	{name: "waiting-keyless", mode: raft, keys: "fileReservedSize=1", prepare: (*world).stop, act: keylessLeader},

	// Leaving records out of a copy.
	{name: "convert", mode: single, prepare: waiting(deletedTopic), act: convertStore, pinned: `read:/store/consumequeue/T/.*,zeros,once`},
	{name: "repair-copy", mode: single, prepare: corruptRecord, act: repair(storetool.RepairOptions{To: "/repaired"})},
	{
		name: "repair-in-place", mode: single, prepare: corruptRecord, act: repair(storetool.RepairOptions{InPlace: true}),
		pinned: `read:/store/commitlog/0:\d,zeros,thrice`,
	},
}

// inOtherModes returns scenarios for each mode of the registry that the table lacks. The short form leaves them out.
func inOtherModes() (more []*scenario) {
	for _, name := range modes.Names() {
		mode := modes.Named(name)
		if labtest.Full() && !slices.ContainsFunc(scenarios, func(s *scenario) bool { return s.mode == mode }) {
			more = append(more,
				&scenario{name: "fill-" + name, mode: mode, prepare: corruptAllButLast},
				&scenario{name: "truncate-" + name, mode: mode, prepare: tornEnd},
				&scenario{name: "waiting-" + name, mode: mode, prepare: waiting(backlog)})
		}
	}
	return more
}

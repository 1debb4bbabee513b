package memory

import (
	"cmp"
	"math"

	"rmq/internal/base/host"
)

// Parts is the number of equal parts into which a limit is divided.
const Parts = 64

// heapParts of them belong to the Go runtime.
const heapParts = 48

// Share is one use of memory.
type Share struct {
	Name   string // in metrics
	Parts  int64
	Most   int64  // in bytes, also without a limit; 0: it grows with the limit
	Holds  string // for the manual
	Beyond string // what happens when it is in use

	// ofMachine divides the memory of the machine if there is no limit. Clients decide how much of such a share is used.
	ofMachine bool
}

const mib = 1 << 20

// The shares of the heap.
var (
	Incoming = &Share{
		Name: "incoming", Parts: 4, Most: 260 * mib, ofMachine: true,
		Holds:  "requests that arrive, or wait for a worker",
		Beyond: "uploads go through the spool; waiting requests get `SYSTEM_BUSY`",
	}
	Reads = &Share{
		Name: "reads", Parts: 1, Most: 64 * mib,
		Holds:  "the buffers into which connections read",
		Beyond: "further ones read 4 KiB at a time",
	}
	Outgoing = &Share{
		Name: "outgoing", Parts: 4, Most: 260 * mib, ofMachine: true,
		Holds:  "responses that clients have not read",
		Beyond: "they go to the spool, and further ones get smaller; gRPC receives wait",
	}
	Windows = &Share{
		Name: "grpc_windows", Parts: 2, Most: 130 * mib, ofMachine: true,
		Holds:  "the first 64 KiB of gRPC requests that wait",
		Beyond: "`TOO_MANY_REQUESTS`",
	}
	Unpacked = &Share{
		Name: "grpc_unpacked", Parts: 1, Most: 260 * mib, ofMachine: true,
		Holds:  "bodies that the gRPC port decompresses",
		Beyond: "they wait",
	}
	Storing = &Share{
		Name: "storing", Parts: 4, Most: 64 * mib,
		Holds:  "sends that wait for the disk or for replicas",
		Beyond: "`SYSTEM_BUSY`, at a quarter more for clients with little in flight",
	}
	Records = &Share{
		Name: "records", Parts: 1, Most: 260 * mib, ofMachine: true,
		Holds:  "messages above 64 KiB that the broker reads for itself, as for retries, dead letters and commits",
		Beyond: "they wait, in order",
	}
	Unwritten = &Share{
		Name: "unwritten", Parts: 2, Most: 64 * mib,
		Holds:  "log that is not written yet",
		Beyond: "sends wait",
	}
	Tail = &Share{
		Name: "tail", Parts: 1, Most: 16 * mib,
		Holds:  "the newest log, for consumers that keep up",
		Beyond: "they read the page cache",
	}
	Entries = &Share{
		Name: "queue_entries", Parts: 2, Most: 384 * mib,
		Holds:  "queue entries that are not in their files yet",
		Beyond: "they are written sooner",
	}
	State = &Share{
		Name: "state", Parts: 21,
		Holds:  "connections, TLS, topics, groups, pops, lite topics, timers, the key index, the bucket's buffers",
		Beyond: "see [state](#state)",
	}
	Garbage = &Share{
		Name: "garbage", Parts: 5,
		Holds:  "room for the garbage collector, and a copy of the key index during a scrub",
		Beyond: "it runs more often",
	}
)

// The shares of the kernel.
var (
	Sockets = &Share{
		Name: "sockets", Parts: 6,
		Holds:  "socket buffers",
		Beyond: "see [sockets](#sockets)",
	}
	Dirty = &Share{
		Name: "dirty", Parts: 5,
		Holds:  "log that is not flushed yet, also limited by `maxUnflushedBytes`",
		Beyond: "sends wait",
	}
	Spooled = &Share{
		Name: "spooled", Parts: 1,
		Holds:  "the part of the spool that is not on the disk yet",
		Beyond: "it is synced",
	}
	Kernel = &Share{
		Name: "kernel", Parts: 4,
		Holds:  "the program, page tables, and the least of page cache",
		Beyond: "the kernel reclaims pages",
	}
)

// Shares add up to [Parts].
var Shares = []*Share{
	Incoming, Reads, Outgoing, Windows, Unpacked, Storing, Records, Unwritten, Tail, Entries, State, Garbage,
	Sockets, Dirty, Spooled, Kernel,
}

// Parts of [State] that have a size of their own.
var (
	Timers  = &Share{Name: "timers", Parts: 3, Most: 40 * mib, Holds: "timed messages", Beyond: "they stay in the log until they are nearly due"}
	Unacked = &Share{Name: "unacknowledged", Parts: 12, Holds: "popped messages that are not acknowledged", Beyond: "groups with 1,024 of them get no new ones"}
	Uploads = &Share{Name: "uploads", Parts: 2, Holds: "uploads to the bucket", Beyond: "objects get smaller"}
	Cache   = &Share{Name: "bucket_cache", Parts: 2, Holds: "the bucket's cache, which takes twice its size", Beyond: "it gets smaller"}

	OfState = []*Share{Unacked, Timers, Uploads, Cache}
)

// Of returns the bytes of a share.
func (l Limit) Of(s *Share) int64 {
	most := cmp.Or(s.Most, math.MaxInt64)
	if s.ofMachine {
		l = l.Lower(Limit(host.Memory()))
	}
	if l <= 0 {
		return most
	}
	return min(int64(l)/Parts*s.Parts, most)
}

package fault

import (
	"slices"
	"strings"

	"rmq/replication/modes"
)

// Modes are the columns: how a log is replicated (n not, a asynchronously, s by synchronous dual write,
// r by raft, f by dual write with failover) and when it is flushed (A asynchronously, S before the ack).
// Each mode of the registry has two.
var Modes = func() (all []string) {
	for _, repl := range modes.Names() {
		all = append(all, Mode(repl, "async"), Mode(repl, "sync"))
	}
	return all
}()

// Promise is the guarantee of a cell for acknowledged messages.
type Promise string

// The promises.
const (
	NoLoss      Promise = "0" // none is lost
	LossW       Promise = "W" // a tail no longer than W, the bytes not flushed
	LossL       Promise = "L" // a tail no longer than L, the bytes that the slave lacks
	Unavailable Promise = "U" // none is lost; it may not be served meanwhile
	Refused     Promise = "R" // the loss is named, or the start is refused; nothing wrong is served
	NoCell      Promise = "-" // the fault does not exist in that mode
)

// Spec is one row.
type Spec struct {
	ID, Fault string    // ID names the row, such as F01
	Promises  []Promise // by the order of Modes
	Also      string    // what else its function in test/drills asserts
	Play      Play
}

// Play lists the requirements and settings for playing a fault.
type Play struct {
	Faults      bool   // programs whose files can fail (make build-faults)
	Drive       bool   // brokers on drives that lose power (internal/lab/drive): takes root and /dev/fuse
	Links       bool   // programs that reach each other through a proxy, so that links can be cut (make build-faults)
	NameServers int    // 0: one
	Short       string // the modes in which CI plays it
	Scale       string // how long the fault lasts
}

// Mode is the column of a replication mode and a flush (async, sync).
func Mode(repl, flush string) string {
	if repl == modes.SyncFailover {
		repl = "failover"
	}
	return repl[:1] + strings.ToUpper(flush[:1])
}

// Levels returns the replication and the flush of a mode.
func Levels(mode string) (repl, flush string) {
	for _, repl = range modes.Names() {
		for _, flush = range []string{"async", "sync"} {
			if Mode(repl, flush) == mode {
				return repl, flush
			}
		}
	}
	return "", ""
}

// Promise returns the guarantee of the row in a mode.
func (s *Spec) Promise(mode string) Promise {
	if i := slices.Index(Modes, mode); i >= 0 && i < len(s.Promises) {
		return s.Promises[i]
	}
	return NoCell
}

func noLoss() []Promise {
	return slices.Repeat([]Promise{NoLoss}, len(Modes))
}

// noLossIfReplicated is for faults that need a second node.
func noLossIfReplicated() []Promise {
	return append([]Promise{NoCell, NoCell}, noLoss()[2:]...)
}

// Matrix are the rows.
var Matrix = []Spec{
	{
		ID:       "F01",
		Fault:    "kill -9 of the master or leader, restart",
		Promises: noLoss(),
		Also:     "the restart, with a few MB of log, takes less than 10 s",
		Play:     Play{Short: "nS sA rS"},
	},
	{
		ID:       "F02",
		Fault:    "kill -9 at 12 fault points: 4 in the log, 3 in queues, checkpoint and state, 2 in metadata, 3 in recovery",
		Promises: noLoss(),
		Also:     "each run hits at least 8 of the points",
		Play:     Play{Faults: true, Scale: "a run waits 6 s for a point"},
	},
	{
		ID:       "F03",
		Fault:    "kill -9 of the master or leader, which stays down",
		Promises: []Promise{Unavailable, Unavailable, LossL, LossL, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "a, s: a promotion that reports no loss has none; r, f: sends resume within 10 s",
		Play:     Play{Short: "fS"},
	},
	{
		ID:       "F04",
		Fault:    "kill -9 of all, restart",
		Promises: noLoss(),
		Also:     "sends resume within 15 s of the restart",
	},
	{
		ID:       "F05",
		Fault:    "the master or leader is stopped by SIGSTOP and resumes later",
		Promises: noLoss(),
		Also:     "r, f: sends resume within 15 s, while the leader is frozen",
		Play:     Play{Scale: "frozen for 1.5 to 4 s"},
	},
	{
		ID:       "F06",
		Fault:    "a slave or follower is stopped by SIGSTOP",
		Promises: noLossIfReplicated(),
		Also:     "a, r, f: sends are acknowledged meanwhile",
		Play:     Play{Scale: "frozen for 1.5 to 4 s"},
	},
	{
		ID:       "F10",
		Fault:    "power cut at the master or leader, restart",
		Promises: []Promise{LossW, NoLoss, LossW, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "the guarantee also holds if the node restarts alone before the others return",
		Play:     Play{Drive: true, Short: "nS"},
	},
	{
		ID:       "F11",
		Fault:    "power cut at a slave or follower",
		Promises: noLossIfReplicated(),
		Also:     "it is in sync again without an operator",
		Play:     Play{Drive: true},
	},
	{
		ID:       "F12",
		Fault:    "power cut at all together",
		Promises: []Promise{LossW, NoLoss, LossW, NoLoss, LossW, NoLoss, LossW, NoLoss, LossW, NoLoss},
		Also:     "the loss is a tail that was not flushed",
		Play:     Play{Drive: true, Short: "sS"},
	},
	{
		ID:       "F13",
		Fault:    "power cut at a follower, then kill -9 of the leader before it has caught up",
		Promises: []Promise{NoCell, NoCell, LossL, LossL, NoLoss, NoLoss, Unavailable, NoLoss, Unavailable, Unavailable},
		Also:     "sA: the promotion requires --accept-loss",
		Play:     Play{Faults: true},
	},
	{
		ID:       "F15",
		Fault:    "power cut at one node, and at another soon after it came back",
		Promises: []Promise{NoCell, NoCell, LossW, NoLoss, LossW, NoLoss, LossW, NoLoss, LossW, NoLoss},
		Play:     Play{Drive: true, Short: "rS"},
	},
	{
		ID:       "F20",
		Fault:    "no space left: log, queues, index, metadata",
		Promises: noLoss(),
		Also:     "code 14 with the path; sends resume within 10 s once there is room",
		Play:     Play{Faults: true},
	},
	{
		ID:       "F22",
		Fault:    "one sync fails with EIO",
		Promises: []Promise{LossW, NoLoss, LossW, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "exit code 5",
		Play:     Play{Faults: true, Short: "nS sA rS"},
	},
	{
		ID:       "F24",
		Fault:    "each sync stalls for 0.2 to 1 s",
		Promises: noLoss(),
		Also:     "memory grows by less than 128 MiB",
		Play:     Play{Faults: true, Scale: "the disk is slow for 3 s"},
	},
	{
		ID:       "F26",
		Fault:    "a bit flipped or a page zeroed in stored records",
		Promises: []Promise{Refused, Refused, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "repaired from a replica; n: only the corrupt records are lost, and named",
	},
	{
		ID:       "F28",
		Fault:    "a segment is missing or short",
		Promises: []Promise{Refused, Refused, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "repaired from a replica; n: the start fails and names the repair command",
	},
	{
		ID:       "F29",
		Fault:    "the disk is wiped, the node joins again empty",
		Promises: []Promise{NoCell, NoCell, LossL, LossL, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "the empty node catches up under load",
	},
	{
		ID:       "F30",
		Fault:    "an old copy of the directory joins",
		Promises: []Promise{NoCell, NoCell, Refused, Refused, Refused, Refused, NoLoss, NoLoss, Refused, Refused},
		Also:     "the node catches up, or does not start",
	},
	{
		ID:       "F40",
		Fault:    "the link between master and slave is cut",
		Promises: []Promise{NoCell, NoCell, NoLoss, NoLoss, NoLoss, NoLoss, NoCell, NoCell, NoLoss, NoLoss},
		Also:     "a, f: sends are acknowledged meanwhile; s: they resume within 20 s of the end of the cut",
		Play:     Play{Links: true, Scale: "cut for 2 to 4 s"},
	},
	{
		ID:       "F41",
		Fault:    "the leader is isolated",
		Promises: []Promise{NoCell, NoCell, NoCell, NoCell, NoCell, NoCell, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "sends resume within 15 s, while the leader is isolated; it catches up afterwards",
		Play:     Play{Links: true, Scale: "isolated for 3 s"},
	},
	{
		ID:       "F42",
		Fault:    "bridge and one-way cuts",
		Promises: []Promise{NoCell, NoCell, NoCell, NoCell, NoCell, NoCell, NoLoss, NoLoss, NoLoss, NoLoss},
		Also:     "sends resume within 20 s, during each cut and after it",
		Play:     Play{Links: true, Scale: "each cut lasts until 1 s after sends resume"},
	},
	{
		ID:       "F43",
		Fault:    "flapping links",
		Promises: noLossIfReplicated(),
		Also:     "sends resume within 20 s once the links are stable",
		Play:     Play{Links: true},
	},
	{
		ID:       "F44",
		Fault:    "delay of 2, 20 and 200 ms, and a cap of 1 Mbit/s",
		Promises: noLossIfReplicated(),
		Play:     Play{Links: true, Scale: "each delay and the cap last 2 s"},
	},
	{
		ID:       "F45",
		Fault:    "responses are lost",
		Promises: noLoss(),
		Also:     "duplicates are at most the retries",
	},
	{
		ID:       "F46",
		Fault:    "name servers: one killed, all killed, back empty",
		Promises: noLoss(),
		Also:     "known routes keep working; an empty name server has the routes within 10 s",
		Play:     Play{NameServers: 2},
	},
	{
		ID:       "F48",
		Fault:    "a forged replication peer",
		Promises: noLossIfReplicated(),
		Also:     "its connection is closed within 10 s",
		Play:     Play{Short: "sS rA"},
	},
	{
		ID:       "F60",
		Fault:    "rolling restart, then a transfer of leadership or a switch-over",
		Promises: noLossIfReplicated(),
		Also:     "exit code 0; a, s: the promotion needs no --accept-loss",
		Play:     Play{Short: "sS rS"},
	},
}

// Row finds a row, nil if there is none.
func Row(cell string) *Spec {
	for i := range Matrix {
		if Matrix[i].ID == cell {
			return &Matrix[i]
		}
	}
	return nil
}

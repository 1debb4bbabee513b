package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"rmq/engine"
	"rmq/replication/modes"
)

// Mode selects how a log is kept on other machines.
type Mode int

// The built-in modes. [Register] adds further ones.
const (
	None  Mode = iota // on this machine only
	Async             // on slaves, some time later
	Sync              // on so many machines before the ack
	Raft              // on a majority before the ack, which also elects the leader

	SyncFailover // on a slave before the ack; either node continues alone if the other is lost
)

// Properties returns the description of m in the registry.
func (m Mode) Properties() modes.Mode {
	return modes.At(int(m))
}

func (m Mode) String() string {
	return m.Properties().Name
}

// ParseMode reads none, async, sync, raft, or the name of another mode in the registry.
func ParseMode(s string) (Mode, error) {
	if i := modes.Place(s); i >= 0 {
		return Mode(i), nil
	}
	names := modes.Names()
	last := len(names) - 1
	return 0, fmt.Errorf("replication mode %q: use %s or %s", s, strings.Join(names[:last], ", "), names[last])
}

// Role is the present role of a node.
type Role int

// The roles.
const (
	Follower Role = iota // takes what a leader sends; appends are refused with [NotLeaderError]
	Leader               // takes appends
	ReadOnly             // neither: an election runs, or the node must first compare its log with the others
)

func (r Role) String() string {
	names := [...]string{"follower", "leader", "read-only"}
	return names[r]
}

// Errors of appends, beside those of the engine. All but [ErrNotEnoughReplicas] and [NotLeaderError]
// come after the record was stored here: for the sender the outcome is unknown.
var (
	// ErrReplicaTimeout: no replica has confirmed the record in time.
	ErrReplicaTimeout = errors.New("replicas have not confirmed in time")
	// ErrNoReplica: no replica was there to confirm the record; it is stored on this machine only.
	ErrNoReplica = errors.New("no replica is available")
	// ErrNotEnoughReplicas: fewer in-sync replicas than minInSyncReplicas (or strict mode and none at
	// all): nothing was stored. Under raft the record may be stored: it then comes with the unknown outcome.
	ErrNotEnoughReplicas = errors.New("not enough replicas are in sync")
	// ErrUnconfirmed comes with ErrReplicaTimeout or ErrNoReplica where one copy does not count as stored: the record stays
	// hidden until a replica confirms it, and may be truncated.
	ErrUnconfirmed = errors.New("one copy does not count as stored")
	// ErrNotLeader matches every [NotLeaderError].
	ErrNotLeader = errors.New("not the leader")
)

// NotLeaderError refuses an append: nothing was stored.
type NotLeaderError struct {
	Leader string // where clients reach the leader, host:port; "" if that is not known
	Epoch  int64  // its epoch or term
	Why    string // of a read-only node: what it waits for, and what to do
}

func (e *NotLeaderError) Error() string {
	switch {
	case e.Why != "":
		return e.Why
	case e.Leader == "":
		return "not the leader, and no leader is known"
	}
	return "not the leader: " + e.Leader + " is"
}

// Is makes every NotLeaderError an [ErrNotLeader].
func (e *NotLeaderError) Is(target error) bool {
	return target == ErrNotLeader
}

// Peer is this node's view of another node with a copy of the log.
type Peer struct {
	ID       string // replica id, or server id of raft
	Addr     string // of its replication port
	Client   string // where clients reach it; "" if not known
	Written  int64  // position up to which it has the log in its page cache
	Durable  int64  // position up to which it has synced it
	InSync   bool
	Voter    bool          // raft: false while it catches up
	Stock    bool          // an Apache slave
	Quiet    time.Duration // since its last frame; negative: not connected
	LagBytes int64
	BytesOut int64 // sent to it so far
}

// Status is a snapshot of a node.
type Status struct {
	Mode    Mode
	Role    Role
	ID      string // of this node
	Epoch   int64  // HA epoch or raft term
	Leader  string // id of the leader, "" if not known
	Client  string // where clients reach the leader, "" if not known
	Confirm int64  // end of what readers may see
	Written int64
	Durable int64
	Peers   []Peer // of a leader: the others
	Why     string // read-only: the reason and the way out
	// Quiet is the time since a slave's last frame from its master; negative: it has had none.
	Quiet time.Duration
	// Refilling is set at a follower that has lost its log or a part of it, until it has its vote again.
	Refilling bool
	// Foreign is set at a member whose log has another origin than that of its raft group. Clients must not read it.
	Foreign bool
	// Rival has the client address of another master for which a read-only node waits. This one must not replace it in routes.
	Rival string
	// Origin is the same at all nodes of one log, and differs between logs, whose epochs do not compare. "": not known.
	Origin string
}

// Events are the callbacks of a node. Calls come from its own goroutines, one at a time for each kind; they
// must not block for long and must not call Close.
type Events struct {
	// Role is called after every change of role or leader, and once after opening.
	Role func(Status)
	// Meta receives the documents that other nodes save with SaveMeta, oldest first. After opening it also receives
	// those stored on this node. It may receive one twice, and is not called on the node that saves it.
	Meta func(name string, doc []byte)
	// Yield calls handover, which gives this node's lead to another node. Before that, Yield can finish work that the
	// next leader would repeat. If handover fails, this node goes on leading. nil: handover is called at once.
	Yield func(handover func() error) error
}

// HandOver runs handover through Yield, or directly if Yield is nil.
func (e *Events) HandOver(handover func() error) error {
	if e.Yield == nil {
		return handover()
	}
	return e.Yield(handover)
}

// Log is one node's copy of a log: an [engine.Store], whose methods it has, with appends that keep the
// promise of a mode. All methods are safe for concurrent use.
type Log interface {
	// SubmitFront is [engine.Store.SubmitFront]. While this node does not lead n is 0 and the error is a
	// [NotLeaderError]; [ErrNotEnoughReplicas] is about as[n].
	SubmitFront(ctx context.Context, as []*engine.Append) (n int, err error)
	// Append is [engine.Store.Append] with the same errors.
	Append(ctx context.Context, rec []byte) (engine.Result, error)
	// SaveMeta keeps a document of the broker beside the messages: when it returns nil the document is
	// as safe as an acked message of this mode. Newer documents replace older ones of their name. The
	// caller keeps its own copy on this node; with ha and none only that copy survives a restart.
	SaveMeta(ctx context.Context, name string, doc []byte) error
	// Late returns why an append that ends at pos has not been acked yet: [ErrReplicaTimeout] or
	// [engine.ErrIndeterminate] for the local disk. When both are late it is the disk.
	Late(pos int64) error
	// Handover makes another node lead, if the mode can, and returns when it does or ctx ends.
	Handover(ctx context.Context) error
	Status() Status
	Close() error
}

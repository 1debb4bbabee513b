package leadership

import "time"

// Config has the settings of a [Machine].
type Config struct {
	Preferred string        // the name of the member that leads when it can; "": none
	Dir       string        // of the log, for messages
	Window    int64         // the most bytes between appended and committed
	Tick      time.Duration // between observations; a longer pause means that the process was stopped
	Times
}

// Times are the waits of the rules.
type Times struct {
	Review     time.Duration // between checks for a recovery and for a better leader
	Stall      time.Duration // how long a disk may stall, at least
	Stuck      time.Duration // the same for commits
	Slow       time.Duration // how long a leader may be much slower than a follower
	Unrepaired time.Duration // how long a leader's corruption may wait for its repair, or its full disk for room
	Rest       time.Duration // how long a member stays unfit after the cause has ended
}

// Role is the state of the raft library.
type Role int

// The roles.
const (
	Stopped Role = iota
	Follower
	Candidate
	Leader
)

// Observation is one member's view of itself and its group at one moment.
type Observation struct {
	Now time.Time

	ID          string
	Voter       bool
	Role        Role
	Term        uint64
	Leader      string // its id; "": none is known
	Serving     bool   // this member has taken office, and accepts appends
	LastIndex   uint64
	CommitIndex uint64
	Heartbeat   time.Duration // the present heartbeat timeout

	Speed
	Disk  Disk
	Peers []Peer // all other members
}

// Speed has the measurements by which members are compared. 0 means not measured.
type Speed struct {
	Write time.Duration // the median time until an entry is as safe as the flush mode guarantees
	Vote  time.Duration // the time that the last vote took to sync
	Trip  time.Duration // the round trip to a majority
}

// Disk is the state of this member's log.
type Disk struct {
	Written   int64
	Flushed   int64
	SyncEvery time.Duration // the longest normal time without a sync
	Storing   int64         // a positive number that identifies the running write; 0: none runs
	LastWrite time.Duration // the newest sample of [Speed.Write]
	Faults
}

// Faults are those that the engine has found.
type Faults struct {
	Failed     bool  // for good, which stops the node
	Standstill Fault // a call of the file system does not return
	Full       Fault // it rejects the messages of producers
	Corruption Fault // it waits for a repair
}

// Fault is an error that lasts. The zero value is no fault.
type Fault struct {
	Err error
	Age time.Duration
}

// Peer is another member.
type Peer struct {
	ID    string
	Name  string // the id without its incarnation
	Addr  string
	Voter bool

	Online     bool  // it is connected
	Responsive bool  // it has also reported its position, and has responded within the heartbeat timeout
	Written    int64 // the end of its log, as a leader has it

	// From its last response to a ping:
	Speed
	Stall    time.Duration // see [State.Stall]
	Unfit    bool          // see [State.Unfit]
	Received int64         // bytes of appends, also of incomplete ones
}

// Report is a member's response to a [Poll].
type Report struct {
	ID        string
	Missing   bool // it did not respond in time
	LastTerm  uint64
	LastIndex uint64
	Candidate bool
	Unfit     bool
	Corrupt   bool // older releases do not count this as unfit
}

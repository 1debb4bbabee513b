package leadership

import "time"

// State holds until the next decision. The zero value is that of a sound member.
type State struct {
	Stalled  error      // why the member rejects appends and must not take office; nil: it may lead
	Impaired Impairment // why it should not lead
	Warning  Impairment // a fault to report, which alone changes no leader
	Silent   bool       // it sends no heartbeats and requests no votes
	Abstains bool       // it requests no pre-votes; a hand-over needs none
	Unfit    bool       // the others should choose another successor

	Stall    time.Duration // the present stall of its disk
	VoteTime time.Duration // the least election timeout that the disks of a majority need
	Wake     time.Time     // the machine needs a step at this time; zero: the next tick will do
}

// Impairment is a fault that keeps a running member from leading well. The zero value is no fault.
type Impairment struct {
	Part string
	Why  string // for the operator
	Cut  bool   // entries do not get through at all
}

// The parts that can be impaired.
const (
	PartDisk = "disk"
	PartLink = "link"
)

// Reason is why a leader hands over by itself.
type Reason string

// The reasons, most urgent first.
const (
	Corrupt   Reason = "corrupt"
	Full      Reason = "full"
	Slow      Reason = "slow"
	Preferred Reason = "preferred"
)

// Action is work for the machine's owner: one of the types below. Actions may take any time, and end in any order.
type Action any

type (
	// TakeOffice makes an elected member accept appends. It is repeated until the member does.
	TakeOffice struct{}

	// Resign makes the member reject appends. It is repeated until the member does.
	Resign struct{}

	// HandOver transfers the leadership of a term. Its result goes to [Machine.HandedOver].
	HandOver struct {
		To   Peer
		Term uint64
		Why  Reason
	}

	// Nominate makes a peer campaign without waiting for it to catch up.
	Nominate struct{ Peer }

	// Campaign starts an election, unless this member has voted after the term of the dead leader.
	Campaign struct {
		Dead string
		Term uint64
	}

	// Poll requests a [Report] from each peer. Its result goes to [Machine.Polled].
	Poll struct {
		Peers  []Peer
		Within time.Duration
		serial int
	}

	// ProbeLink sends a large message on a new connection. Its result goes to [Machine.LinkProbed].
	ProbeLink struct {
		Peer
		serial int
	}

	// ProbeSync makes a peer sync its disk. Its end goes to [Machine.SyncProbed].
	ProbeSync struct{ Peer }

	// SampleDisk takes a sample of [Speed.Write] without an entry.
	SampleDisk struct{}

	// Redial closes the connections that carry entries to a peer.
	Redial struct{ Peer }
)

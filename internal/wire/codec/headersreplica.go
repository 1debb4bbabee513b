package codec

// PromoteHeader is the header of PROMOTE_REPLICA, which makes a slave the master of its name. Ours.
type PromoteHeader struct {
	AcceptLoss bool `ext:"acceptLoss"` // even if acked messages may be lost
	// AcceptIncomplete also promotes a slave that has not had the whole log since it was empty.
	AcceptIncomplete bool `ext:"acceptIncomplete"`

	// A tool sends two requests, so that one which arrives late has no effect. The first has Prepare, and gets the node's newest
	// epoch and its clock. The second names that epoch, and a deadline on that clock in Unix milliseconds. Releases up to 1.0 act
	// on the first.
	Prepare  bool  `ext:"prepare"`
	Replaces int64 `ext:"replaces"`
	Deadline int64 `ext:"deadline"`
}

// ConfigHeader is the header of GET_BROKER_CONFIG and GET_NAMESRV_CONFIG. Apache's have none.
type ConfigHeader struct {
	// Origins puts a comment above each key with the source of its value, and "# live" above that of a live key.
	Origins bool `ext:"origins"`
}

// RuntimeInfoHeader is the header of GET_BROKER_RUNTIME_INFO. Apache's has none.
type RuntimeInfoHeader struct {
	// RoleOnly shortens the answer for clients that poll: the leader answers with an empty table, others with
	// the state of their replication.
	RoleOnly bool `ext:"roleOnly"`
	// ReplicationOnly leaves out all but the replication, at the leader too. Every user may ask for that.
	ReplicationOnly bool `ext:"replicationOnly"`
}

// TransferLeaderHeader is the header of TRANSFER_LEADER, for the leader of a group. Ours.
type TransferLeaderHeader struct {
	Peer string `ext:"peer"` // the member that shall lead; "": the one with the longest log
}

// ChangeMemberHeader is the header of CHANGE_MEMBER, for the leader of a group. Ours.
type ChangeMemberHeader struct {
	Action string `ext:"action,required"` // add, promote or remove
	Peer   string `ext:"peer,required"`
	Addr   string `ext:"addr"` // of its log, host:port; to add
}

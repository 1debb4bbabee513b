package protocol

// PromoteHeader is the header of PROMOTE_REPLICA, which makes a slave the master of its name. Ours.
type PromoteHeader struct {
	AcceptLoss bool `ext:"acceptLoss"` // even if acked messages may be lost
}

// PromoteResponse reports a promotion.
type PromoteResponse struct {
	Epoch    int64 `ext:"epoch"`    // the new one
	End      int64 `ext:"end"`      // where it begins in the log
	LastSeen int64 `ext:"lastSeen"` // end of the old master's log, from its last frame
	AgeMS    int64 `ext:"ageMs"`    // how long ago that was; -1: never
	MayLose  int64 `ext:"mayLose"`  // bytes that may be lost; -1: unknown

	// Bucket is a remark for the operator if the bucket has, or may have, messages that the new master lacks.
	Bucket string `ext:"bucket"`
}

// ConfigHeader is the header of GET_BROKER_CONFIG and GET_NAMESRV_CONFIG. Apache's have none.
type ConfigHeader struct {
	// Origins puts a comment above each key with the source of its value.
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

// Package control has what operators can ask of the built-in modes beyond a [replication.Log].
package control

import "context"

// Promoter is a log whose leader is chosen by an operator.
type Promoter interface {
	// Promote makes this node lead, in a new epoch. Without acceptLoss it refuses when that may lose
	// acked messages. The error names the number of bytes; the report has it in either case.
	Promote(ctx context.Context, acceptLoss bool) (PromoteReport, error)
	// Follow sets the leader's replication address and its address for clients. With haAddr "" the node keeps
	// its leader, and uses clientAddr unless the leader has sent its own in the stream.
	Follow(haAddr, clientAddr string)
}

// PromoteReport describes a promotion that was made or is possible.
type PromoteReport struct {
	Epoch    int64 // the new one
	End      int64 // where it begins in the log
	LastSeen int64 // end of the old leader's log, from its last frame
	AgeMS    int64 // how long ago that was, in milliseconds; -1: never
	MayLose  int64 // bytes that the old leader may have acked and this node lacks; -1: unknown
}

// Group is a log that elects its leader among members.
type Group interface {
	// Transfer hands leadership to a member; "" means the one that is furthest.
	Transfer(ctx context.Context, id string) error
	// AddPeer adds a member that does not vote.
	AddPeer(ctx context.Context, id, addr string) error
	// PromotePeer makes a member a voter once it has caught up.
	PromotePeer(ctx context.Context, id string) error
	// RemovePeer removes a member.
	RemovePeer(ctx context.Context, id string) error
}

// Chronicle is implemented by logs that record their leaders.
type Chronicle interface {
	// Reigns lists the reigns in the log, oldest first. With masters and slaves it includes recent ones that wrote nothing.
	Reigns() ([]Reign, error)
}

// Reign is the stretch of the log that one leader has written, in one epoch of a master or one term of a group.
// It ends where the next one begins.
type Reign struct {
	Epoch int64
	Start int64 // position in the log
	// Lossless is set if a master has provably taken over all that its predecessor still had and had shown to readers.
	Lossless bool
}

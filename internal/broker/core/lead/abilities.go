package lead

import (
	"context"
	"time"

	"rmq/internal/replica/control"
	"rmq/internal/replica/ha"
	"rmq/internal/server/witness"
	"rmq/replication"
)

// Abilities are the operations that only some replication modes have. Each may be nil.
type Abilities struct {
	Promoter  control.Promoter
	Group     control.Group
	Chronicle control.Chronicle
	Roles     interface{ Role() replication.Role } // takes no lock, unlike Status
	Gaps      interface{ MayLack() bool }
	Checker   interface{ CheckFiles() (int, error) }
	Timeouts  interface{ SetSlaveTimeout(time.Duration) }
	Decliner  interface{ DeclineLead(bool) }
	Abdicator interface{ Abdicate() }
	Slaves    interface{ ForgetSlave(id string) bool }
	Impaired  interface {
		Impairment() (part, why string, cut bool)
	}
	// Mixed reports whether this node is a slave of Apache's broker.
	Mixed interface{ FollowsApache() bool }
	// Switcher hands the lead over, in a raft group and at a master.
	Switcher interface {
		Transfer(ctx context.Context, id string) error
	}
	// Orders is the Promoter of master and slave.
	Orders interface {
		NewestEpoch() int64
		Obey(ctx context.Context, o ha.Order) (control.PromoteReport, error)
	}
	Pair interface {
		SetFailover(on bool)
		Stopping()
		Failover() witness.State
	}
}

func abilitiesOf(log replication.Log) (can Abilities) {
	find(&can.Promoter, log)
	find(&can.Impaired, log)
	find(&can.Decliner, log)
	find(&can.Abdicator, log)
	find(&can.Group, log)
	find(&can.Chronicle, log)
	find(&can.Roles, log)
	find(&can.Gaps, log)
	find(&can.Checker, log)
	find(&can.Timeouts, log)
	find(&can.Slaves, log)
	find(&can.Mixed, log)
	find(&can.Switcher, log)
	find(&can.Orders, log)
	find(&can.Pair, log)
	return can
}

// find sets *ability to log, if log has it.
func find[T any](ability *T, log replication.Log) { *ability, _ = log.(T) }

// InPair reports whether this node is a master or a slave, with or without a partner.
func (l *Lead) InPair() bool {
	return l.Can.Promoter != nil && l.Can.Roles != nil
}

// FollowsApache reports whether the metadata of this node comes from Apache's broker, and so is not in the log.
func (l *Lead) FollowsApache() bool {
	return l.Can.Mixed != nil && l.Can.Mixed.FollowsApache()
}

// Failover returns the state of automatic failover. It is zero unless this node is a master or a slave that has it on.
func (l *Lead) Failover() (st witness.State) {
	if l.Can.Pair != nil {
		st = l.Can.Pair.Failover()
	}
	return st
}

// Impairment is a fault of a running node that slows its raft group down.
type Impairment struct {
	Part string // "disk" or "link"; "": there is none
	Why  string
	Cut  bool // its entries do not reach the other members at all
}

// Impairment returns the present one.
func (l *Lead) Impairment() (i Impairment) {
	if l.Can.Impaired != nil {
		i.Part, i.Why, i.Cut = l.Can.Impaired.Impairment()
	}
	return i
}

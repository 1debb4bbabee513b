package node

import (
	"context"
	"errors"
	"time"

	"rmq/engine"
	"rmq/internal/replica/ha"
	"rmq/internal/server/witness"
	"rmq/message"
	"rmq/replication"
)

// abilities is what a store can do beyond [Store]. That interface is released and cannot grow, so they are looked up
// once, when the store has opened.
type abilities struct {
	// Every store has these, because it keeps its log in an [engine.Store].
	Flusher interface {
		Flush(ctx context.Context) error
	}
	Holder  interface{ Hold(pos int64) *engine.Hold }
	Tuner   interface{ Tune(engine.Options) error }
	Ager    interface{ RetentionTime() time.Time }
	Scanner interface {
		Scan(ctx context.Context, pos int64, f func(pos int64, rec *message.Record) bool) (int64, error)
	}
	State interface {
		Appended() int64
		Recovery() engine.RecoveryReport
		Refusal() error
	}
	Remover interface {
		End() engine.LogPoint
		QueuesOf(topic string) (next map[int32]int64, hasMessages bool)
		RemoveBefore(points map[string]engine.LogPoint) (changed []string, err error)
		RemoveTopics(topics []string) error
	}
	Healer interface {
		Scrub(acceptLoss bool) error
		ScrubStatus() engine.ScrubStatus
		Unrepaired() (engine.Corruption, bool)
	}

	// These depend on the replication mode, and may be nil.
	Promoter  replication.Promoter
	Group     replication.Group
	Chronicle replication.Chronicle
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
		Obey(ctx context.Context, o ha.Order) (replication.PromoteReport, error)
	}
	Pair interface {
		SetFailover(on bool)
		Stopping()
		Failover() witness.State
	}
}

// AbilitiesOf takes each ability from the first of the layers that has it. The layers are a store and what it wraps,
// down to its engine. So a wrapper may replace an ability, and cannot lose one.
func AbilitiesOf(layers ...any) (can abilities, err error) {
	all := find(&can.Flusher, layers) &&
		find(&can.Holder, layers) &&
		find(&can.Tuner, layers) &&
		find(&can.Ager, layers) &&
		find(&can.Scanner, layers) &&
		find(&can.State, layers) &&
		find(&can.Remover, layers) &&
		find(&can.Healer, layers)
	if !all {
		return can, errors.New("the store hides its engine: pass the options that Open gets on to engine.Open")
	}

	find(&can.Promoter, layers)
	find(&can.Impaired, layers)
	find(&can.Decliner, layers)
	find(&can.Abdicator, layers)
	find(&can.Group, layers)
	find(&can.Chronicle, layers)
	find(&can.Roles, layers)
	find(&can.Gaps, layers)
	find(&can.Checker, layers)
	find(&can.Timeouts, layers)
	find(&can.Slaves, layers)
	find(&can.Mixed, layers)
	find(&can.Switcher, layers)
	find(&can.Orders, layers)
	find(&can.Pair, layers)
	return can, nil
}

// find sets *ability to the first of the layers that has it, and reports whether there is one.
func find[T any](ability *T, layers []any) (ok bool) {
	for _, l := range layers {
		if *ability, ok = l.(T); ok {
			break
		}
	}
	return ok
}

// FollowsApache reports whether the metadata of this node comes from Apache's broker, and so is not in the log.
func (n *Node) FollowsApache() bool {
	return n.Can.Mixed != nil && n.Can.Mixed.FollowsApache()
}

// Failover returns the state of automatic failover. It is zero unless this node is a master or a slave that has it on.
func (n *Node) Failover() (st witness.State) {
	if n.Can.Pair != nil {
		st = n.Can.Pair.Failover()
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
func (n *Node) Impairment() (i Impairment) {
	if n.Can.Impaired != nil {
		i.Part, i.Why, i.Cut = n.Can.Impaired.Impairment()
	}
	return i
}

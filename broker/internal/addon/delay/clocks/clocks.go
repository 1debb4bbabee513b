// Package clocks keeps the steps of the leader's clock in the log, and compares a follower's clock with the leader's.
// See package clockstep.
package clocks

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmq/broker/internal/core/feature"
	"rmq/broker/internal/core/node"
	"rmq/broker/internal/core/reject"
	"rmq/broker/internal/core/tables"
	"rmq/internal/base/clockstep"
	"rmq/internal/base/run"
	"rmq/remoting/protocol"
	"rmq/replication"
)

const tableName = "clockSteps"

// ExtClock is the field with the leader's clock, in the response to a request for the timer's checkpoint.
const ExtClock = "rmqClock"

const (
	savePeriod    = 250 * time.Millisecond
	comparePeriod = 10 * time.Second       // a wrong clock is reported after at most that time
	firstRetry    = 250 * time.Millisecond // it doubles
	// compareTimeout bounds the age of a reading. An old one makes delays longer after a failover, and never shorter.
	compareTimeout = time.Second
)

// Service is the feature. It comes before those that deliver by time.
type Service struct {
	feature.Base
	*node.Node
	tables *tables.Log
	// OnStep is called on the leader when the log has new steps. Set it before the start.
	OnStep func()

	newLeader chan struct{}
	saving    sync.Mutex // held over the I/O of Save
	skew      atomic.Pointer[skew]
}

// New makes the feature and registers its table.
func New(n *node.Node, log *tables.Log) *Service {
	log.Register(tables.Spec{
		Name:       tableName,
		Queue:      13,
		Apply:      func(text []byte, _ bool) error { return n.History.Adopt(text) },
		Reset:      func() { _ = n.History.Adopt([]byte("{}")) }, // that text is valid
		LogOnly:    true,
		LossEffect: "delays from before a step of the clock may be off by that step",
	})
	return &Service{Node: n, tables: log, newLeader: make(chan struct{}, 1)}
}

// Load implements [feature.Feature].
func (svc *Service) Load() error {
	return svc.tables.Load(tableName, svc.History.Adopt)
}

// Run implements [feature.Feature].
func (svc *Service) Run(g *run.Group) {
	if !svc.History.Measures() {
		return
	}
	node.GoEvery(g, "clock steps", savePeriod, func() {
		svc.StoreClock.Now() // its patience counts from when it notices a step
		if err := svc.Save(); err != nil {
			svc.StoreTrouble.Log(svc.Log, "cannot save the steps of the clock, trying again", "err", err)
		}
	})
	g.Go("leader's clock", svc.followLeader)
}

// SetMaster implements [feature.Feature]. A leader that hands over still accepts messages, so only Resign ends its history.
func (svc *Service) SetMaster(master bool) {
	if master && svc.Role().Role == replication.Leader {
		svc.History.Lead(svc.Store.Stats().LastStoreTime)
	}
}

// Resign implements [feature.Feature].
func (svc *Service) Resign(replication.Status) { svc.History.Resign() }

// RoleChanged implements [feature.Feature].
func (svc *Service) RoleChanged(replication.Status) { run.Wake(svc.newLeader) }

// Save implements [feature.Feature].
func (svc *Service) Save() error {
	if !svc.Writes() {
		return nil
	}
	svc.saving.Lock()
	defer svc.saving.Unlock()
	return reject.UnlessElsewhere(svc.History.Save(func(text []byte) error {
		err := reject.UnlessStored(svc.tables.Share(tableName, text))
		if err == nil {
			svc.OnStep()
		}
		return err
	}))
}

// followLeader reads the clock of each new leader, and again now and then, until ctx ends.
func (svc *Service) followLeader(ctx context.Context) error {
	pause := comparePeriod
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-svc.newLeader:
			pause = firstRetry
		case <-time.After(pause):
			pause = min(2*pause, comparePeriod)
		}
		if st := svc.Role(); st.Role != replication.Follower || svc.Compare(ctx, st.Client) {
			pause = comparePeriod
		}
	}
}

// Compare reads the clock of the leader at addr, and reports whether it could. Apache's broker and earlier releases
// respond without one.
func (svc *Service) Compare(ctx context.Context, addr string) bool {
	if addr == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	resp, err := svc.Peers.Call(ctx, addr, protocol.NewRequest(protocol.RequestGetTimerCheckPoint))
	if err != nil || ctx.Err() != nil {
		return false
	}
	reading := clockstep.Parse([]byte(resp.GetString(ExtClock)))
	svc.History.Compare(reading)
	if reading.From != 0 {
		svc.skew.Store(&skew{leader: addr, ahead: svc.Clock().Sub(time.UnixMilli(reading.From))})
	}
	return reading.After != 0
}

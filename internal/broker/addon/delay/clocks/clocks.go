// Package clocks keeps the steps of the leader's clock in the log, and compares a follower's clock with the leader's.
// See package clockstep.
package clocks

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmq/internal/base/clockstep"
	"rmq/internal/base/run"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/codec"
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
	*env.Env
	lead   *lead.Lead
	store  *msgstore.Store
	tables *tables.Log
	// OnStep is called on the leader when the log has new steps. Set it before the start.
	OnStep func()

	newLeader chan struct{}
	saving    sync.Mutex // held over the I/O of Save
	skew      atomic.Pointer[skew]
}

// New makes the feature and registers its table.
func New(e *env.Env, l *lead.Lead, store *msgstore.Store, log *tables.Log) *Service {
	log.Register(tables.Spec{
		Name:       tableName,
		Queue:      13,
		Apply:      func(text []byte, _ bool) error { return e.History.Adopt(text) },
		Reset:      func() { _ = e.History.Adopt([]byte("{}")) }, // that text is valid
		LogOnly:    true,
		LossEffect: "delays from before a step of the clock may be off by that step",
	})
	return &Service{Env: e, lead: l, store: store, tables: log, newLeader: make(chan struct{}, 1)}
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
	env.GoEvery(g, "clock steps", savePeriod, func() {
		svc.StoreClock.Now() // its patience counts from when it notices a step
		if err := svc.Save(); err != nil {
			svc.store.Trouble.Log(svc.Log, "cannot save the steps of the clock, trying again", "err", err)
		}
	})
	g.Go("leader's clock", svc.followLeader)
}

// Lead implements [feature.Feature]. A leader that hands over still accepts messages, so its history ends only when it resigns.
func (svc *Service) Lead(t *lead.Term) {
	t.Duty(func(on bool) {
		if on && svc.lead.Role().IsLeader() {
			svc.History.Lead(svc.store.Stats().LastStoreTime)
		}
	})
	t.OnResign(svc.History.Resign)
}

// RoleChanged implements [feature.Feature].
func (svc *Service) RoleChanged(lead.Role) { run.Wake(svc.newLeader) }

// Save implements [feature.Feature].
func (svc *Service) Save() error {
	if !svc.lead.Writes() {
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
		if st := svc.lead.Role(); !st.IsFollower() || svc.Compare(ctx, st.LeaderAddr) {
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
	resp, err := svc.Peers.Call(ctx, addr, codec.NewRequest(codec.RequestGetTimerCheckPoint))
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

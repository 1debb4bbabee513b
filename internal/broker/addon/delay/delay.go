package delay

import (
	"encoding/json"
	"errors"
	"sync/atomic"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/core/env"
	"rmq/internal/broker/core/feature"
	"rmq/internal/broker/core/lead"
	"rmq/internal/broker/core/metadata"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/produce"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/stats"
	"rmq/internal/broker/core/tables"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// Service delivers the messages that wait: for their delay level, or for their time.
type Service struct {
	feature.Base
	*env.Env
	lead   *lead.Lead
	store  *msgstore.Store
	mux    *rpc.Mux
	tables *tables.Log
	meta   *metadata.Service

	Schedule  *ScheduleService
	Timer     *timer.Service
	hasTimer  atomic.Bool      // a follower's log may grow before Load has made the timer
	timerLate *stats.Histogram // how late timed messages were delivered

	checkpointDue atomic.Bool // config/timercheck has to be written, even if the progress has not changed
}

// New makes the feature and registers its tables and transforms.
func New(
	e *env.Env,
	l *lead.Lead,
	store *msgstore.Store,
	mux *rpc.Mux,
	log *tables.Log,
	meta *metadata.Service,
	sends *produce.AddOns,
) *Service {
	svc := &Service{Env: e, lead: l, store: store, mux: mux, tables: log, meta: meta, timerLate: stats.NewHistogram(stats.RPCBounds)}
	svc.Schedule = &ScheduleService{
		meta:          svc.tables,
		clock:         e.History.Now,
		storeClock:    e.StoreClock.Now,
		clockSteps:    e.History.Steps,
		conf:          e.Conf,
		log:           e.Log,
		version:       l.Epoch,
		period:        l.SavePeriod,
		arrived:       make(chan struct{}, 1),
		undeliverable: store.Undeliverable,
		home:          meta.HomeOf,
	}

	levels := svc.progressTable(names.DelayOffsetName, 3, svc.Schedule.adopt)
	levels.Eager = true // else the other nodes would get it with the next delivery only
	svc.tables.Register(levels)

	times := svc.progressTable(names.TimerName, 4, func(text []byte) error { return svc.Timer.Adopt(text) })
	times.FromDocument = timerDocument
	times.Export = func(changed bool) error {
		if !changed && !svc.checkpointDue.Load() {
			return nil
		}
		return svc.exportTimer()
	}
	svc.tables.Register(times)

	sends.Transforms = append(sends.Transforms, svc.toTimer, svc.toLevel)
	return svc
}

// progressTable describes a table with the progress of deliveries.
func (svc *Service) progressTable(name string, queue int32, adopt func(text []byte) error) tables.Spec {
	return tables.Spec{
		Name:       name,
		Queue:      queue,
		Apply:      func(text []byte, _ bool) error { return adopt(text) },
		Progress:   true,
		Busy:       true,
		LossEffect: tables.LossRepeats,
		Reset: func() {
			if err := adopt([]byte("{}")); err != nil {
				svc.Log.Error("the progress of delayed messages cannot be put back", "table", name, "err", err)
			}
		},
	}
}

// timerDocument converts Apache's checkpoint, which is binary. The file of the table must be JSON.
func timerDocument(doc []byte) []byte {
	if st, err := timer.Newer(doc, nil); err == nil {
		doc, _ = json.Marshal(&st) // it has only numbers and strings
	}
	return doc
}

// Routes implements [feature.Feature].
func (svc *Service) Routes(m *rpc.Mux) {
	recall := m.ByLeader(rpc.Handle(svc.recallMessage))
	m.Register(codec.RequestRecallMessage, rpc.FamilySend, acl.Topic("topic", acl.Pub), recall)

	admin := m.Family(rpc.FamilyAdmin)
	admin(codec.RequestGetAllDelayOffset, acl.Node, rpc.Handle(svc.allDelayOffsets))
	admin(codec.RequestGetTimerCheckPoint, acl.Node, rpc.Handle(svc.timerCheckpoint))
	admin(codec.RequestGetTimerMetrics, acl.Cluster(acl.Get), rpc.Handle(svc.timerMetrics))
	admin(codec.RequestSwitchTimerEngine, acl.Cluster(acl.Update), rpc.Handle(svc.switchTimerEngine))
}

// Count implements [feature.Feature].
func (svc *Service) Count(b *memory.Bill) { b.Add(memory.Timer, svc.Timer.Near()) }

// Load implements [feature.Feature].
func (svc *Service) Load() (err error) {
	s := svc.Schedule
	s.store = msgstore.Fenced{Store: svc.store}
	s.local = svc.store.Local()
	s.host = svc.StoreHost
	s.deleted = svc.meta.Deletions.Covers
	if s.delays, err = message.ParseDelayLevels(svc.Conf().MessageDelayLevel); err != nil {
		return err
	}
	if err := s.load(); err != nil {
		return err
	}
	svc.Timer, err = svc.newTimer()
	svc.hasTimer.Store(err == nil)
	return err
}

// ClockStepped wakes the deliveries, which sleep by the monotonic clock.
func (svc *Service) ClockStepped() {
	svc.Schedule.Arrive()
	svc.Timer.Arrive()
}

// Arrive is called for new records in watched queues. It does not block.
func (svc *Service) Arrive(a *engine.Arrival) {
	switch string(a.Topic) {
	case message.TopicSchedule:
		svc.Schedule.Arrive()
	case message.TopicTimer:
		if svc.hasTimer.Load() {
			svc.Timer.Arrive()
		}
	}
}

// Lead implements [feature.Feature].
func (svc *Service) Lead(t *lead.Term) {
	t.Duty(svc.Schedule.SetMaster)
	t.Duty(svc.Timer.SetMaster)
}

// Save implements [feature.Feature].
func (svc *Service) Save() error {
	return errors.Join(reject.UnlessElsewhere(svc.Schedule.Save()), reject.UnlessElsewhere(svc.Timer.Save()))
}

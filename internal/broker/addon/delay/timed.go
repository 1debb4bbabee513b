package delay

import (
	"context"
	"errors"
	"time"

	"rmq/engine"
	"rmq/internal/base/memory"
	"rmq/internal/broker/addon/delay/clocks"
	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/disk/format"
	"rmq/message"
	"rmq/remoting/protocol"
)

// rewriteShare divides the retention into the age at which a waiting message is written to the log again.
const rewriteShare = 2

// newTimer makes the service that delivers timed messages.
func (svc *Service) newTimer() (*timer.Service, error) {
	s := timer.New(timer.Options{
		Memory:    int(svc.Memory.Limit.Of(memory.Timers) / memory.Timer.Bytes),
		Store:     timerStore{msgstore.Fenced{Store: svc.store}, svc.store.Local(), svc.store.Backend},
		Read:      svc.store.Read,
		Queue:     svc.meta.HomeOf,
		Deleted:   svc.meta.Deletions.Covers,
		Clock:     svc.History.Now,
		Steps:     svc.History.Steps,
		StoreHost: svc.StoreHost,
		Logger:    svc.Log,
		Save: func(doc []byte) error {
			return svc.tables.Save(names.TimerName, doc)
		},
		Safe:    svc.store.Max, // the record of the progress follows the messages that it refers to
		Stored:  reject.InLog,
		Refused: reject.NeverStored,
		Skipped: func(offset int64, err error) {
			count := int64(1)
			if many, ok := errors.AsType[countedError](err); ok {
				count = many.Count()
			}
			svc.store.Undeliverable(message.TopicTimer, 0, offset, count, err)
		},
		Stopped: func() (taking, delivering bool) {
			c := svc.Conf()
			return c.TimerStopEnqueue, c.TimerStopDequeue
		},
		HandOver: func() bool {
			return svc.Conf().TimerHandOver
		},
		Delivered: func(due time.Time) {
			late := max(svc.Clock().Sub(due), 0)
			svc.timerLate.Add(int64(late), 1)
		},
		Rewrite: svc.rewriteAge,
	})
	if err := svc.tables.Load(names.TimerName, s.Adopt); err != nil {
		return nil, err
	}

	return s, svc.loadCheckpoint(s)
}

// countedError is about several messages, see [timer.Options.Skipped].
type countedError interface {
	error
	Count() int64
}

// timerStore reads only waiting messages from the bucket, so that other timers do not depend on it.
type timerStore struct {
	timer.Store
	local msgstore.Backend
	whole msgstore.Backend // with the bucket
}

// of returns the store that has a topic.
func (s timerStore) of(topic string) interface {
	Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error)
	QueueRange(topic string, queueID int32) (low, high int64, ok bool)
} {
	if topic == message.TopicTimer {
		return s.Store
	}
	return s.local
}

func (s timerStore) Entries(topic string, queueID int32, from int64, limit int) ([]format.CQEntry, error) {
	return s.of(topic).Entries(topic, queueID, from, limit)
}

func (s timerStore) QueueRange(topic string, queueID int32) (low, high int64, ok bool) {
	return s.of(topic).QueueRange(topic, queueID)
}

// LocalLow returns the first offset of a queue that is on the disk.
func (s timerStore) LocalLow(topic string, queueID int32) int64 {
	low, _, _ := s.local.QueueRange(topic, queueID)
	return low
}

// OffsetByTime finds the old messages even if a part of the queue cannot be read: it then returns the offset after the
// last one that it knows to be old.
func (s timerStore) OffsetByTime(topic string, queueID int32, millis int64, bound engine.TimeBound) (int64, error) {
	end, err := s.whole.OffsetByTime(topic, queueID, millis, bound)
	if err == nil || errors.Is(err, engine.ErrNotFound) {
		return end, err
	}
	low, high, _ := s.whole.QueueRange(topic, queueID)
	for end = low; low < high; {
		mid := low + (high-low)/2
		switch stored, err := s.whole.StoreTime(topic, queueID, mid); {
		case err != nil:
			low = mid + 1
		case stored < millis:
			low = mid + 1
			end = low
		default:
			high = mid
		}
	}
	return end, nil
}

// rewriteAge returns the age at which a waiting message is written to the log again. On a disk so full that retention
// will soon remove files early, the older half of the log counts as old, unless a bucket keeps it.
func (svc *Service) rewriteAge() time.Duration {
	c := svc.Conf()
	age := c.DefaultRetention() / rewriteShare
	if c.Tiered() {
		return age
	}

	const margin = 5 // percent of the disk
	u, err := svc.FS.Usage(c.StorePathCommitLog)
	nearlyFull := err == nil && msgstore.UsedRatio(u)*100 >= float64(c.DiskCleanForcibly-margin)
	if nearlyFull {
		if oldest := svc.store.Earliest(); oldest > 0 {
			logAge := svc.StoreClock.Now().Sub(time.UnixMilli(oldest))
			age = min(age, logAge/rewriteShare)
		}
	}
	return age
}

// timerCheckpoint answers 60, for slaves.
func (svc *Service) timerCheckpoint(x *rpc.Exchange, _ *rpc.NoHeader) error {
	x.Resp.Add(clocks.ExtClock, svc.History.Begin().String())
	st := svc.Timer.State()
	x.Resp.Body = st.Checkpoint()
	return nil
}

// timerMetrics answers 61: how many messages wait for each topic (org.apache.rocketmq.store.timer.TimerMetrics).
func (svc *Service) timerMetrics(x *rpc.Exchange, _ *rpc.NoHeader) error {
	type count struct {
		Count int64 `json:"count"`
		Time  int64 `json:"timeStamp"`
	}
	now := svc.Clock().UnixMilli()
	body := struct {
		Timing  map[string]count     `json:"timingCount"`
		Version protocol.DataVersion `json:"dataVersion"`
	}{
		Timing:  map[string]count{},
		Version: protocol.DataVersion{Timestamp: now},
	}
	for topic, n := range svc.Timer.Progress().Waiting {
		body.Timing[topic] = count{n, now}
	}
	return x.Body(body)
}

// switchTimerEngine answers 5001. Apache has two engines for timed messages: F, its default, uses files, and R uses
// RocksDB. This broker keeps them in the log, and accepts F as the name for that.
func (svc *Service) switchTimerEngine(x *rpc.Exchange, _ *rpc.NoHeader) error {
	if engine := x.Req.GetString("E_T"); engine != "F" {
		return reject.Errorf(protocol.ResponseSystemError,
			"the timer engine %.20q is not known: there is one, F, and no RocksDB", engine)
	}
	if !svc.Conf().TimerWheel {
		return reject.Errorf(protocol.ResponseSystemError, "broker timerWheelEnable is false")
	}
	return nil
}

// allDelayOffsets answers 45, for slaves.
func (svc *Service) allDelayOffsets(x *rpc.Exchange, _ *rpc.NoHeader) error {
	x.Resp.Body = svc.Schedule.Text()
	return nil
}

// Inherited is [timer.Service.Inherited].
func (svc *Service) Inherited(ctx context.Context, f func(r *message.Record)) (bool, error) {
	return svc.Timer.Inherited(ctx, f)
}

// Settled is [timer.Service.Settled].
func (svc *Service) Settled() error { return svc.Timer.Settled() }

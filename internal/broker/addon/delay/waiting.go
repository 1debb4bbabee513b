package delay

import (
	"context"

	"rmq/engine"
	"rmq/internal/broker/core/progress"
	"rmq/internal/wire/retire"
	"rmq/message"
)

// Pending implements [progress.Waiting].
func (svc *Service) Pending(context.Context) (p progress.Pending) {
	counted, uncounted := svc.Timer.Pending()
	p.Timed = counted
	p.Add(message.TopicTimer, 0, retire.Timed, uncounted)
	for level, ranges := range svc.Schedule.Pending() {
		p.Add(message.TopicSchedule, int32(level), retire.Delayed, ranges)
	}
	return p
}

// Vacate implements [progress.Waiting].
func (svc *Service) Vacate(pos int64) (all []engine.Backlog) {
	for level, ranges := range svc.Schedule.Pending() {
		all = append(all, engine.Backlog{
			Reader: "the delivery of delayed messages",
			Topic:  message.TopicSchedule,
			Queue:  int32(level),
			Offset: ranges[0][0],
		})
	}
	return append(all, engine.Backlog{Reader: "the delivery of timed messages", Topic: message.TopicTimer, Offset: svc.vacateTimed(pos)})
}

// vacateTimed has the timed messages before a position written to the log again, and returns the offset from which messages wait
// now. If they make up half of the log, copies would only fill the disk.
func (svc *Service) vacateTimed(pos int64) (oldest int64) {
	st := svc.Timer.State()
	var bytes int64
	if first, err := svc.store.Backend.Entries(message.TopicTimer, 0, st.Low, 1); err == nil && len(first) > 0 {
		for _, n := range st.Waiting {
			bytes += n * int64(first[0].Size)
		}
	}
	if bytes < (svc.store.Max()-svc.store.Min())/rewriteShare {
		svc.Timer.RewriteBefore(svc.store.EndsAt(pos, message.TopicTimer, 0))
	}
	return st.Low
}

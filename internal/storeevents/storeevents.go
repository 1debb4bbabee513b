// Package storeevents names the events of the engine that can delay a send, for the broker and the benchmark alike.
package storeevents

import (
	"strconv"
	"time"

	"rmq/engine"
	"rmq/internal/disk/sendtime"
)

// Listener passes each such event to event when it has ended.
func Listener(event func(kind, detail string, took time.Duration)) engine.EventListener {
	return engine.EventListener{
		Flush: func(e engine.FlushEvent) {
			event(sendtime.EventFlush, "", e.Took)
		},
		Roll: func(e engine.RollEvent) {
			detail := "segment " + strconv.FormatInt(e.Segment, 10)
			if !e.Prepared {
				detail += ", not prepared"
			}
			event(sendtime.EventRoll, detail, 0)
		},
		Checkpoint: func(e engine.CheckpointEvent) {
			event(sendtime.EventCheckpoint, "", e.Took)
		},
		Clean: func(e engine.CleanEvent) {
			event(sendtime.EventClean, e.Reason, 0)
		},
		Stall: func(e engine.StallEvent) {
			event(sendtime.EventStall, e.Cause, e.Took)
		},
		Poison: func(err error) {
			event(sendtime.EventStall, err.Error(), 0)
		},
	}
}

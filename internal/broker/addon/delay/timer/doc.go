// Package timer delivers messages at a time of their own: TIMER_DELIVER_MS, TIMER_DELAY_MS and TIMER_DELAY_SEC
// (org.apache.rocketmq.store.timer.TimerMessageStore).
//
// The broker stores such a message in [message.TopicTimer], which is replicated and recovered like any other topic.
// Its consume queue has the time of every message where other queues have the hash of a tag, so it is also the index on
// disk. A [Service] reads it, and stores each message in its own topic when it is due.
//
//	index.go    which message is due next, in bounded memory
//	service.go  the loop: read new records, deliver due messages
//	state.go    the progress of delivery, for the next start or the next leader
//	keep.go     messages that are due after the log will have expired are written again
//	redate.go   after a step of the clock, messages are written again with their new times
//	gap.go      records that cannot be read wait apart from the others
package timer

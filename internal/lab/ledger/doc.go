// Package ledger judges what a store has done with messages: which acknowledged ones are lost, and which are there
// twice, out of order, damaged, or though they were never sent. Each suite adds what its faults may take.
//
// Tests of timers, transactions and consumer groups keep a [History], with a [Message] for each send.
//
//	message.go  what readers may and must see of one message, and the kinds of violations
//	history.go  the record of a test, and its audits of a store and of a consumer group
//
// Loads of millions of plain messages have a few bits for each. Every message has a number, which its body carries
// ([Payload]). Senders keep [Books] by number. A reader hands what it finds to a [Reading], which judges it.
//
//	payload.go  bodies that identify their message
//	sized.go    such bodies of any size; anonymous.go counts those that are too short for a number
//	books.go    the senders' record, and the findings of one reading of a store
//	audit.go    the judge of a benchmark, which reads queues and the log
//	search.go   its passes over the queues after a fault
//	tally.go    the judge of a load that outlasts retention
package ledger

// Package ledger judges what a store has done with messages: which acknowledged ones are lost, and which are there
// twice, out of order, damaged, or though they were never sent. The drills add what a fault may take: judge in
// test/drills.
//
// Every message has a number, which its body carries ([Payload]). Senders keep [Books] by number. A reader hands what
// it finds to a [Reading], which judges it.
//
//	payload.go  bodies that identify their message
//	sized.go    such bodies of any size; anonymous.go counts those that are too short for a number
//	books.go    the senders' record, and the findings of one reading of a store
//	audit.go    the judge of a benchmark, which reads queues and the log
//	tally.go    the judge of a load that outlasts retention
package ledger

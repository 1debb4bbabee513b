// Package fault is the fault matrix: the faults of each mode, their promises, and their results. An [Injector] injects
// the events of rmqbench failover into a cluster.
// Package test/drills plays the faults on the real programs (make robust) and adds each run to results.jsonl, one line
// a cell. docs/reference/faults.md and the recovery times in docs/reference/costs.md are made from the results alone
// (go generate ./internal/lab/fault).
//
// The matrix does not use [results.FailoverTrial], the record of rmqbench failover. That describes one event as each
// client saw it: its waits, and its acknowledgements in bins of 10 ms. A [Run] strikes up to a hundred times before
// everything is read back once, so a lost message belongs to none of its events. The two have only five counts in
// common, and a type for both would leave most fields of each record empty.
package fault

//go:generate go run ./report ../../../docs

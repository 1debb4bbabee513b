// Package fault is the fault matrix: the faults of each mode, their promises, and their results. An [Injector] injects
// the faults of rmqbench into a cluster.
// Package test/drills plays the faults on the real programs (make robust) and adds each run to results.jsonl, one line
// a cell. docs/reference/faults.md and the recovery times in docs/reference/costs.md are made from the results alone
// (go generate ./internal/lab/fault).
package fault

//go:generate go run ./report ../../../docs

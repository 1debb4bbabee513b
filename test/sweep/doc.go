// Package sweep proves that no final act rests on a failed read. It runs real brokers in one process under a virtual clock.
//
// Each scenario leads to a final act. A clean run lists its reads. A cell repeats the run and fails one of these reads, in one way
// and for one length of time. When the fault has passed, every acknowledged message must be delivered.
//
//	scenarios_test.go  the table of scenarios
//	steps_test.go      the steps of which they consist
//	fault_test.go      the kinds of fault, and the reads that they hit
//	disk_test.go       the file system that injects them
//	mapped_test.go     the same for mapped reads
//	world_test.go      the nodes and their supervisors
//	clients_test.go    producers and consumers
//	verdict_test.go    whether everything was delivered
//	sweep_test.go      which cells run
package sweep

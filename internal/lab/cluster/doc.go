// Package cluster runs the real programs on this machine, for benchmarks and tests. It is the only code that starts,
// freezes, cuts off and kills them, and that looks for free ports.
//
//	process.go  one child process: start, signals, end, what it printed
//	ports.go    free ports on loopback addresses
//	link.go     a TCP proxy that cuts, delays or silences a connection between two nodes
//	disk.go     slow and failing disks
//	machine_linux.go  the loss of a node's machine: silence instead of a reset
//	node.go     a place where a program of ours runs, stops and runs again
//	cluster.go  name servers and the brokers around one log
//	layout.go   their addresses and configuration, on one machine or several
//	watch.go    waits for a leader and for replicas, also in package sim
//	failover.go the state of a pair with automatic failover
//	topics.go   makes the topics of a load, and visits their queues
//	logs.go     compares the logs of replicas byte by byte
//	peers.go    where other systems are installed
//	compilers.go  the threads in which JVMs compile
package cluster

// Package clientsim proves the six points of the contract of package client. It runs real clients with default options against
// real brokers and a name server, on a network in memory under a virtual clock.
//
// A seed draws a cluster, and the links, loads and faults of every scenario. It does not fix the order of goroutines.
// The checks use only the client's public API, the brokers' state, the bytes on a link and the live heap.
//
//	sim_test.go       which seeds run, each in a process of its own
//	trial_test.go     the table of scenarios, violations and time limits
//	cluster_test.go   the servers, their faults, and an operator
//	link_test.go      round trip, bandwidth and a TCP proxy
//	app_test.go       the process of an application, and its bodies
//	producer_test.go  producers, and the checks of every send
//	consumer_test.go  consumer groups, and the checks of every delivery
//	faults_test.go    the scenarios with faults and changes
//	loads_test.go     the scenarios with floods and backlogs
//	waits_test.go     the scenarios with slow disks and quotas, and their floors for throughput
package clientsim

// Package failover tests a master and a slave with automatic failover, as real processes. The tests need the build tag
// drills: the suites pair, pair-faults and pair-overload run them.
//
//	pair_test.go       the processes, the load on both brokers, and its audit
//	faults_test.go     the faults, in random order
//	partition_test.go  topics, retries, pop acks and transactions at a master that is cut off
//	switch_test.go     turning failover on and off, and a downgrade
//	overload_test.go   more load than the pair can take
package failover

// Package ways tests every feature through every way into a broker, in every setting of a cluster. Each works alone in
// the tests of its package; faults sit where two of them meet.
//
//	ways_test       the table, and one cell of it
//	features_test   what a cell does
//	settings_test   the clusters
//	remoting_test   producers, and consumers that pull or pop, over remoting
//	grpc_test       the same over gRPC
//
// go test -run 'TestWays/users/gRPC/retry' ./test/ways runs one cell.
package ways

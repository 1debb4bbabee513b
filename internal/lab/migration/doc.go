// Package migration proves that nothing is lost or repeated when a store moves to this broker, or into a raft group.
//
// [Write] leaves a broker of any kind with work of every kind under way, and [Expected.Check] finds that work at the
// broker which has taken over. The tests here use stores that Apache's brokers have written, see testdata/README.md.
// Those of test/interop/wire start these brokers.
package migration

// Package broker is the process that stores messages and hands them out. It assembles the features, which are the
// packages below internal, and takes them through start, changes of role and stop.
//
// # Files
//
//	broker drain stop
//		the list of features; start; the wait for clients to move; stop
//	role
//		changes between leader and follower
//	ports serve trust
//		the listeners; access control, before a request goes to its feature; the nodes whose hosts count as part of the
//		cluster
//	api embed tools
//		the names and calls for programs that embed a broker, or work on its store
//
// The tests here run whole brokers. Those of one part are in its package.
//
// # Goroutines
//
// An idle broker runs the goroutines of the store and of the connections, sweep, the periodic ones of the managers,
// one for delay levels, two for timed messages, two for transactions and one for each name server.
//
// It stops in this order: registration, delay levels, held pulls, connections, executors, tables, store.
package broker

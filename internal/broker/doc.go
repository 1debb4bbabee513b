// Package broker is the process that stores messages and hands them out. It assembles the features, and takes them through
// start, changes of role and stop. The features are the packages below core, addon and ops; see broker/DESIGN.md.
//
// # Files
//
//	broker addons
//		the features of the core and of operations, and the start; the add-ons, and what each registers
//	role drain stop
//		changes between leader and follower; the wait for clients to move; the stop
//	ports serve trust
//		the listeners; access control, before a request goes to its feature; the nodes whose hosts count as part of the
//		cluster
//	embed tools
//		the calls for the programs that run a broker, or work on its store
//
// The tests here run whole brokers. The state machines of add-ons have their own.
//
// # Goroutines
//
// An idle broker runs the goroutines of the store and of the connections, sweep, the periodic ones of the managers,
// one for delay levels, two for timed messages, two for transactions and one for each name server.
//
// It stops in this order: registration, delay levels, held pulls, connections, executors, tables, store.
package broker

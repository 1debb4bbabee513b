// Package rpc takes a request from its connection to the function that serves it.
//
// # Files
//
//	mux executor aside
//		routes by request code; the queues and workers of requests that may block
//	conn permit clientuse
//		the state of a connection, with a slot for each feature; the rights of its user; whether a stop waits for it
//	exchange leaderonly forward current rights
//		a processor from a typed function; requests that need the leader, or current queues; rights of several resources
//	muxmetrics
//		metrics
package rpc

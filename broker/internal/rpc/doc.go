// Package rpc takes a request from its connection to the function that serves it.
//
// # Files
//
//	mux executor
//		routes by request code; the queues and workers of requests that may block
//	conn
//		the state of a connection, with a slot for each feature
//	exchange leaderonly rights
//		a processor from a typed function; requests that need the leader; rights of several resources
//	interceptor muxmetrics
//		hooks of embedding programs; metrics
package rpc

// Package msgstore is the one way in which the features of a broker read and append to its log.
//
// # Files
//
//	store
//		the backend and the store around it; the responses for its errors
//	tier absent
//		the bucket; a bucket that this node does not use
//	damage search
//		reads past lost records; times and offsets
//	draft append
//		a message on its way into the log; the broker's own appends, and the fence of a term
//	responses
//		memory for the messages in a response
package msgstore

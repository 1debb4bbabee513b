// Package memory divides the memory of a broker, and keeps its parts within their shares.
//
//	limit    where the limit comes from
//	shares   the table of shares
//	quota    bytes that connections share, taken before the memory is
//	spool    a file for the bytes of slow clients, when their quota is in use
//	budget   the quotas of one broker
//	state    the prices of topics, groups and clients, and which of them are admitted
//	gauge    measures the heap, for the health of the broker
//	sockets  the kernel's buffers
//
// Buffers have quotas, and state has prices. So only what would add to a share is delayed or rejected for it.
package memory

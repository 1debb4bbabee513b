// Package memory divides the memory of a broker, and keeps its parts within their shares.
//
//	limit    where the limit comes from
//	shares   the table of shares
//	quota    bytes that connections share, taken before the memory is
//	spool    a file for the bytes of slow clients, when their quota is in use
//	budget   the quotas of one broker, and the level of its state
//	gauge    measures the state
//	sockets  the kernel's buffers
//
// Buffers have quotas. State has too many kinds to count, so it is measured: it is the live heap and the stacks, less the
// buffers. Its [Level] decides what the broker rejects.
package memory

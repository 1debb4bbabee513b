// Package convert has the tools for a store that no broker has open: the conversion into a raft group, and the
// verification of the files that a broker keeps beside the log.
package convert

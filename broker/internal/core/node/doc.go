// Package node is what all features of a broker share: the configuration, the role, and the log to read and append to.
//
// # Files
//
//	node network
//		the shared value; its ports and connections
//	noderole handover
//		the role that the log reports, and how far the broker has taken it up; requests during and after a change of leader
//	store abilities tier absent
//		the interface of the store; what a store can do beyond it; its bucket; a bucket that it does not use
//	nodelog damage draft
//		reads and appends of the broker itself; reads past lost records; a message on its way into the log
//	responses spool
//		memory for the messages in a response; the files for the bytes of slow clients
package node

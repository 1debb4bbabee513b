// Package lite keeps lite topics: small ordered queues inside one parent topic, one for each session. The first message
// of a lite topic creates it.
//
// All their messages are in one queue of the parent, so they are stored, copied and removed like any others. An [Index]
// follows that queue. It has 40 bytes in memory for each lite topic, and a link in a file for each message:
//
//	parent queue    0   1   2   3   4   5   6
//	lite topic      a   b   a   c   b   a   b
//	links           ◄───────┘◄──────────┘         a: last 5, count 3
//	                    ◄───────────┘◄──────┘     b: last 6, count 3
//
// An offset is a place in the parent queue, and is the same on every node. A number counts the messages of one lite
// topic from 0.
//
// # Files
//
//	index follow       the lite topics of one parent; reading its queue
//	table links        the entries in memory; the links in files
//	seek               from the last message of a lite topic to earlier ones
//	expiry snapshot    deleting lite topics on all nodes alike; a start without reading the whole queue
//	check verify       finding corruption in the files before a reader does
//	subscriptions      which client consumes which lite topics
//	inbox text         the lite topics with news for a client; subscriptions as lines of the log
package lite

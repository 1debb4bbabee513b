// Package tablelog keeps the tables of a broker as messages of a system topic: topics, groups, consumer offsets,
// progress of delays. So they are replicated, recovered and cut together with the log, and a table never refers to a
// message that the log lacks.
//
// Each table has a queue of its own. A record has the whole table, or the changes since the record before it. A large
// table takes several records:
//
//	… | whole 1/2 | whole 2/2 | change | change | whole 1/1 | change | change
//	                                            ▲
//	                                            a new reader begins here
//
// A whole table is written again now and then, so that retention can remove the old records.
//
// table.go has a node's place in a table, read.go and write.go move it, and record.go has the format.
package tablelog

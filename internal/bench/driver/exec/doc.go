// Package exec loads a server through a separate program, in any language, over a pipe. The program reads
// requests from its standard input and writes answers to its standard output, one a line, with one space between words.
// Bodies are in base64. Its standard error is for people.
//
//	request                              answers
//	open JSON                            ready JSON
//	make TOPIC                           made
//	send ID CONNECTION TOPIC QUEUE BODY  ack ID, once the server has acknowledged it; or fail ID TEXT
//	read TOPIC                           message QUEUE OFFSET BODY for each that the topic holds, then end
//	remove TOPIC                         removed
//	close                                none: the program ends
//
// The JSON of open is an [Open]. The JSON of ready is a results.Target:
// {"name":"MyQueue","version":"1.2","config":{"sync":"yes"}}.
//
// Any request but send may be answered by error TEXT, and no other request is sent until it is answered. Connections
// are counted from 0. The requests of one connection must reach the server in order; answers to send come in any order.
//
// For the modest producer of a cell the program is started a second time, with the same address and no linger.
//
// A system whose program has consumers, see [Follow], starts it once more for each of them:
//
//	follow GROUP JSON                    body BODY for each message of some queues, {"TOPIC":[0,1]}, until close
package exec

// Package sendtime records where a send spends its time in a node, and the events that overlap it.
//
// The clock is read for each batch: by the caller when it submits, and by the log as it moves a batch on.
//
//	began     placed    taken     written   synced    confirmed  answered
//	  | append  | queue   | write   | sync    | replica | response |
//
// Replication runs beside the sync, so replica is only the wait that remains after it. A send that is placed while the
// previous batch is under way waits for that batch: this time counts as its write, sync or replica, not as queue.
// Work for other sends is queue wherever it occurs: their responses, and their share of a large write.
//
// Files: timing has the parts and their encoding, recorder times the batches of a log, histogram counts the parts for
// the metrics, events keeps the recent events. For clients, way compares the clocks of two processes, and spectrum
// finds the parts of the median and of the slowest percent.
package sendtime

// Package pop tracks the messages that consumer groups have received and not acknowledged: consumers of RocketMQ 5
// share messages, not queues. It reads and writes no messages.
//
// A group sees a queue in three parts:
//
//	   acknowledged        open: invisible, or ready to be given again      never given
//	───────────────────┬───────────────────────────────────────────────┬──────────────────
//	                  Low                                             Next
//
// An open message is invisible until its time is over, or while the client that holds it is online. Then it is ready,
// and comes before new ones. A message uses up one of its deliveries when its client gives it back or disappears.
//
// A lite topic is a queue whose offsets have gaps. While none of its messages is open, the table keeps only its Next.
//
// Every change is a line of text, see [Table.Changes]. The lines rebuild the same table elsewhere, even if some of them
// come twice.
package pop

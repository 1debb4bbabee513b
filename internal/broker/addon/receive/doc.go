// Package receive serves the consumers of RocketMQ 5: it is the wire side of the packages pop and lite.
//
// # Files
//
//	receive
//		the feature, its routes and its tables
//	trackers
//		the progress of groups, for the requests that read and move it
//	pop*
//		pops, long polling, acknowledgements, assignments, dead letters
//	lite*
//		lite topics: indexes, subscriptions, delivery, tools
//	inherit
//		the messages that pop consumers of Apache's broker have not finished
package receive

// Package delay is the add-on that delivers delayed and timed messages.
//
// # Files
//
//	delay transform recall
//		the feature; how a message begins to wait; the recall of a timed one
//	schedule copies spans stepped
//		delay levels; those that an earlier leader has delivered; those that cannot be read; their times after a step of the clock
//	timed timercheck timermetrics
//		the connection of package timer; its progress in the form of Apache; its figures
//	waiting
//		what still waits, for retention and for tools
package delay

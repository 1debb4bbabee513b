// Package delay delivers delayed and timed messages. schedule.go has the delay levels, and stepped.go their times
// after a step of the clock. timed.go connects package timer, and timercheck.go keeps its progress in the form of Apache.
package delay

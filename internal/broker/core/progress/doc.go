// Package progress reports and moves the progress of consumer groups, whether they pull, pop or consume lite topics.
// offsetprocessor.go has the requests, progress.go the lag, groupmove.go resets, skips and clones.
package progress

// Package daemon provides what a long-running process of ours has beside its work: a log, a health page,
// a pid file by which it is stopped, limits for its memory, and its timer slack. It does not depend on
// brokers or name servers.
package daemon

// Package peer makes a [harness.Driver] of any other message server. A [System] defines how the server's processes
// start and how its own Go client sends and reads. The packages beside this one are one system each.
//
// A server is started once for all cells that it can serve, so its JIT compiler stays warm, and is frozen (SIGSTOP)
// while something else is measured. Topics are new for each part and are removed after it.
package peer

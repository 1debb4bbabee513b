// Package scaling times every command, console page, offline tool and common call of library and client in a small world, and in
// one that has 100 times as much of everything: make bench-scaling.
package scaling

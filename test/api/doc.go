// Package api proves that Go programs written against the last release still build, and that `go doc` shows the engine's
// types. `make api` runs the tests that need the history of the repository.
package api

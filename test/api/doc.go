// Package api proves that `go doc` shows the fields and methods of the types that are aliases.
package api

// Package api proves that Go programs written against a release still build. `make api` runs it.
package api

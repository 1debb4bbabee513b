// Package api proves that programs which use the supported packages of the last release still build. `make api` runs it.
package api

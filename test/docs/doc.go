// Package docs writes the reference pages that come from tables in the code, and tests the manual: its commands,
// its links and its table of pages. The files released*_test.go run the manuals of earlier releases.
package docs

//go:generate go test -count=1 -run ^TestReference$ . -update

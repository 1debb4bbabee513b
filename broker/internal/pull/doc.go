// Package pull serves pulls. pull.go reads and responds, hold.go has the pulls that wait, selectors.go the compiled
// SQL92 filters.
package pull

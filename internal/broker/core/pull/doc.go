// Package pull serves pulls. pull.go reads and responds, payload.go lays the records out for the connection, hold.go has the
// pulls that wait for messages, quota.go those that wait for a quota, selectors.go the compiled SQL92 filters.
// screen.go keeps messages from readers without the right to them, and deadretries.go makes dead letters of such retries.
// losttopics.go moves consumers back whose topic was lost.
package pull

// Package filter evaluates SQL92 expressions over the properties of messages. A [Selector] is immutable and safe for
// concurrent use.
package filter
